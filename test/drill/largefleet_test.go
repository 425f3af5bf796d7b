//go:build linux

package drill

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// stocked is a fleet of full hosts whose queues hold messages that must all be delivered in the end.
type stocked struct {
	*drilling
	client *client.Client
	queues []*traffic
}

// drillNineHosts loses two of nine hosts, fills the disk of a third, and adds a host.
func drillNineHosts(d *drilling) {
	const lowSpace = 64 << 20
	f := rig.LayFleet(d.t, 9, 0)
	for _, h := range f.Hosts {
		h.MountSmall(512 << 20)
		h.Configure(fmt.Sprintf("low_space_bytes: %d\nmemory_bytes: 268435456\n", lowSpace))
	}
	f.StartAll()
	d.use(f)
	n := &stocked{drilling: d, client: f.Client(client.Options{PublishTimeout: rig.ReadyWithin})}
	for i := range 24 {
		n.addQueue(fmt.Sprint("q", i))
	}
	n.loseTwoHosts()
	n.publish()

	full := f.Host(n.hostsOf(n.queues[0])[0])
	d.at(full)
	n.leaveFree(full, lowSpace+16<<20)
	d.following("RB-5", func() {
		require.Contains(d.t, d.do("advice"), "is filling up")
		n.leaveFree(full, lowSpace/2)
		rig.Eventually(d.t, rig.ReadyWithin, "the disk is low", func() error {
			if r := d.shell("tierq host describe $HOST"); !regexp.MustCompile(`(?m) low$`).MatchString(r.Stdout) {
				return fmt.Errorf("%s", r.Stdout)
			}
			return nil
		})
		for i := range 4 {
			n.addQueue(fmt.Sprint("new", i)) // Each takes its publishes at once.
		}
		require.Contains(d.t, d.do("rebalance"), fmt.Sprintf("host %d gets no replicas", full.ID))
	})
	n.publish()

	added := d.newHost("full")
	d.following("RB-9", func() { d.do("join") })
	d.use(f)
	d.do("spread")
	d.do("over")
	n.publish()
	load := map[uint64]int{}
	for _, l := range n.queues {
		for _, id := range n.hostsOf(l) {
			load[id]++
		}
		l.consumeAll(f)
	}
	require.Zero(d.t, load[full.ID], "replicas on the full disk: %v", load)
	require.InDelta(d.t, 3*len(n.queues)/7, load[added.ID], 1, "replicas on the new host: %v", load)
}

// drillFillingDisk is RB-5 while other hosts have room.
func drillFillingDisk(d *drilling) {
	const lowSpace = 64 << 20
	f := rig.LayFleet(d.t, 4, 0)
	for _, h := range f.Hosts {
		h.MountSmall(512 << 20)
		h.Configure(fmt.Sprintf("low_space_bytes: %d\n", lowSpace))
	}
	f.StartAll()
	d.use(f)
	n := &stocked{drilling: d, client: f.Client(client.Options{PublishTimeout: rig.ReadyWithin})}
	n.addQueue("rb-5")
	filling := f.Host(n.hostsOf(n.queues[0])[0])
	d.at(filling)
	n.leaveFree(filling, lowSpace+16<<20)
	d.do("advice")
	d.do("rebalance")
	require.NotContains(d.t, n.hostsOf(n.queues[0]), filling.ID)
	n.publish()
	d.do("over")
	n.queues[0].consumeAll(f)
}

// following runs blocks of another section, to which the drill's own section refers.
func (d *drilling) following(id string, do func()) {
	section, ran := d.section, d.ran
	defer func() { d.section, d.ran = section, ran }()
	d.section, d.ran = readSection(d.t, id), map[string]bool{}
	do()
}

func (n *stocked) addQueue(name string) {
	r := n.shell(fmt.Sprintf("tierq queue create %[1]s; tierq group create %[1]s workers", name))
	require.Zero(n.t, r.Exit, r.Stderr)
	l := &traffic{d: n.drilling, queue: name, a: account.New()}
	n.queues = append(n.queues, l)
	n.publishTo(l)
	n.set("QUEUE", name)
}

// publish adds messages to every queue, and fails unless all are confirmed.
func (n *stocked) publish() {
	for _, l := range n.queues {
		n.publishTo(l)
	}
}

func (n *stocked) publishTo(l *traffic) {
	const batch = 10
	before, _ := l.a.Counts()
	var answers sync.WaitGroup
	for id := uint64(before + 1); id <= uint64(before+batch); id++ {
		account.PublishOne(n.client, l.a, l.queue, id, fmt.Appendf(nil, "kept %d", id), &answers)
	}
	answers.Wait()
	published, _ := l.a.Counts()
	require.Equal(n.t, before+batch, published, l.queue)
}

func (n *stocked) hostsOf(l *traffic) (ids []uint64) {
	at, err := n.client.LocateQueue(n.t.Context(), l.queue)
	require.NoError(n.t, err)
	for _, r := range at.Partitions[0].Replicas {
		ids = append(ids, r.Host)
	}
	return ids
}

// loseTwoHosts loses two hosts of the first queue, so at least that queue has to be recovered from its last replica.
func (n *stocked) loseTwoHosts() {
	pair := n.hostsOf(n.queues[0])[:2]
	last := map[*traffic]uint64{}
	for _, l := range n.queues {
		left := slices.DeleteFunc(n.hostsOf(l), func(id uint64) bool { return slices.Contains(pair, id) })
		if len(left) == 1 {
			last[l] = left[0]
			n.awaitThreeCopies(l) // The page allows the loss of what the last replica lacks, and the account does not.
		}
	}
	for _, id := range pair {
		n.say("kill -9 of host %d, which never returns", id)
		n.f.Host(id).Kill()
		n.f.Host(id).Gone = true
	}
	n.set("HOST", strconv.FormatUint(pair[0], 10))
	n.set("GONE_HOST", strconv.FormatUint(pair[1], 10))
	n.use(n.f)
	n.do("look")
	n.do("lost")
	list, err := n.client.ListHosts(n.t.Context())
	require.NoError(n.t, err)
	require.Len(n.t, list.Moves, len(last), "only the partitions without a quorum are left: %v", list.Moves)
	for _, l := range n.queues {
		if last[l] == 0 {
			continue
		}
		n.at(n.f.Host(last[l]))
		n.set("QUEUE", l.queue)
		n.set("BACKUP", filepath.Join(n.t.TempDir(), "recovered"))
		n.do("stop")
		n.set("NUMBER", acceptNumber.FindStringSubmatch(n.do("plan"))[1])
		n.do("restore")
	}
}

func (n *stocked) awaitThreeCopies(l *traffic) {
	rig.Eventually(n.t, rig.ReadyWithin, "all replicas have all messages", func() error {
		all, err := n.f.Digests(l.queue)
		lags := func(r *tierqv1.ReplicaDigest) bool { return r.Error != "" || r.AppliedIndex != all[0].AppliedIndex }
		if err == nil && (len(all) != 3 || slices.ContainsFunc(all, lags)) {
			err = fmt.Errorf("%v", all)
		}
		return err
	})
}

// leaveFree lets another file take a host's disk, up to so many bytes. The host makes its reserve first.
func (n *stocked) leaveFree(h *rig.Host, free int64) {
	rig.Eventually(n.t, rig.ReadyWithin, "the host has its reserve", func() error {
		_, err := os.Stat(filepath.Join(h.Dir, "reserve"))
		return err
	})
	var fs syscall.Statfs_t
	require.NoError(n.t, syscall.Statfs(h.Dir, &fs))
	other, err := os.CreateTemp(h.Dir, "other-")
	require.NoError(n.t, err)
	defer other.Close()
	require.NoError(n.t, syscall.Fallocate(int(other.Fd()), 0, 0, int64(fs.Bavail)*fs.Bsize-free))
	n.say("other files leave %d MiB free on host %d", free>>20, h.ID)
}

func adviseOnLackOfSpace(a *advising) {
	f := rig.NewFleet(a.t, 3, 0)
	a.start(f)
	a.blind = true // The state that advice may change has no replicas; the checks below look at those.
	short := f.Host(1)
	short.Kill()
	short.Configure("low_space_bytes: 1125899906842624\n") // more than any disk has
	short.Restart()
	require.Contains(a.t, a.looks(a.console("is short of space$"), "diskFilling: queue usage"), "QUEUE")

	a.admit(a.newHost("full"))
	remedy := a.console("other hosts have room")
	finding := a.advice(a.do("tierq doctor || true"), "disks: rebalance")
	require.Equal(a.t, finding, a.advice(remedy, "diskRelievable: rebalance"))
	a.mends(remedy, "diskRelievable: rebalance")
	a.do("tierq send $Q accepted")
}
