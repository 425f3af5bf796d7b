//go:build linux

package drill

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/certs/certstest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/damage"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/runbook"
)

// awaitMetric waits until a host's metrics have a line: what an alert is about.
func (d *drilling) awaitMetric(h *rig.Host, line string) {
	d.t.Helper()
	rig.Eventually(d.t, rig.ReadyWithin, line, func() error {
		page, err := h.Get("/metrics")
		if err == nil && !strings.Contains(string(page), line+"\n") {
			err = rig.ErrNotYet
		}
		return err
	})
	d.say("host %d shows %s", h.ID, line)
}

// metrics returns a host's metrics page. It waits for an answer, so that a slow host does not seem to lack a metric.
func (d *drilling) metrics(h *rig.Host) string {
	d.t.Helper()
	var page []byte
	rig.Eventually(d.t, rig.ReadyWithin, "the host serves its metrics", func() (err error) {
		page, err = h.Get("/metrics")
		return err
	})
	return string(page)
}

// awaitState waits for a quorum state of the drill's queue.
func (d *drilling) awaitState(h *rig.Host, state int) {
	d.t.Helper()
	d.awaitMetric(h, fmt.Sprintf("tierq_quorum_state{partition=\"0\",queue=%q} %d", d.vars["QUEUE"], state))
}

// newHost lays a host that may join, and binds its variables.
func (d *drilling) newHost(role string) *rig.Host {
	d.t.Helper()
	h := d.f.LayHost(role)
	require.NoError(d.t, os.WriteFile(h.Config, []byte(d.f.YAML(h)), 0o600))
	d.set("NEW_HOST", strconv.FormatUint(h.ID, 10))
	d.set("NEW_CONFIG", h.Config)
	d.set("TOKEN_FILE", filepath.Join(d.t.TempDir(), "token"))
	return h
}

// wipe is the loss of a machine with its disk. Its directory may be a file system of its own.
func (d *drilling) wipe(h *rig.Host) {
	d.t.Helper()
	d.say("kill -9 of host %d (%s), and its disk is gone", h.ID, h.Role)
	h.Kill()
	require.NoError(d.t, os.RemoveAll(h.Dir))
}

// drillDegraded is RB-1: the other full host of a strict queue is lost. Its publishes are refused until it is back, nobody is
// elected, and the leader's host runs through.
func drillDegraded(d *drilling) {
	l := d.load("rb-1", &tierqv1.QueueOptions{Durability: tierqv1.Durability_DURABILITY_STRICT})
	leader := d.f.LeaderHost("rb-1")
	other := d.f.Other(leader)
	term, pid := rig.MustStats(d.t, leader, "rb-1").Partitions[0].Term, leader.PID()
	d.at(other)
	d.say("kill -9 of host %d; host %d leads in term %d", other.ID, leader.ID, term)
	other.Kill()
	d.awaitState(leader, 2)
	d.do("look")
	d.do("start")
	d.do("over")
	require.Equal(d.t, term, rig.MustStats(d.t, leader, "rb-1").Partitions[0].Term, "nobody was elected")
	require.Equal(d.t, pid, leader.PID())
	d.awaitState(leader, 0)
	l.finish()
}

// drillDivergent is RB-2: a byte of a stored message of the replica that does not lead is another one.
func drillDivergent(d *drilling) {
	d.use(rig.NewFleet(d.t, 2, 1))
	l := d.keep("rb-2", 200)
	leader := d.f.LeaderHost("rb-2")
	wrong := d.f.Other(leader)
	q, err := d.f.Describe("rb-2")
	require.NoError(d.t, err)
	d.proveEqual()
	wrong.Stop()
	damage.Message(d.t, wrong, q.Partitions[0].Shard)
	wrong.Restart()
	d.f.AwaitTwoCopies("rb-2")
	d.say("one byte of a message on host %d has changed; host %d leads", wrong.ID, d.f.LeaderHost("rb-2").ID)
	d.at(wrong)
	d.do("look")
	require.NotZero(d.t, d.shell("tierq shard digest $QUEUE --wait").Exit)
	d.newHost("full")
	d.do("verify")
	d.do("replace")
	wrong.Gone = true
	d.use(d.f)
	d.do("over")
	d.f.AwaitTwoCopies("rb-2")
	d.show("tierq shard digest $QUEUE --wait", 0)
	d.show("tierq shard verify $QUEUE", 0)
	l.consumeAll(d.f)
}

// drillKilled is RB-3: kill -9 of the leader.
func drillKilled(d *drilling) {
	l := d.load("rb-3", nil)
	leader := d.f.LeaderHost("rb-3")
	term := rig.MustStats(d.t, leader, "rb-3").Partitions[0].Term
	d.at(leader)
	d.say("kill -9 of host %d, which leads in term %d", leader.ID, term)
	leader.Kill()
	l.goesOn()
	d.do("look")
	d.do("start")
	d.do("over")
	require.Greater(d.t, rig.MustStats(d.t, d.f.LeaderHost("rb-3"), "rb-3").Partitions[0].Term, term)
	l.finish()
}

// drillNoLeader is RB-4: of two full hosts and a witness two are lost.
func drillNoLeader(d *drilling) {
	l := d.load("rb-4", nil)
	leader := d.f.LeaderHost("rb-4")
	other, witness := d.f.Other(leader), d.f.Witness()
	d.at(other)
	d.set("WITNESS_CONFIG", witness.Config)
	d.say("kill -9 of host %d and host %d, the witness; host %d leads", other.ID, witness.ID, leader.ID)
	witness.Kill()
	other.Kill()
	d.awaitState(leader, 3)
	d.do("look")
	d.do("start")
	d.do("over")
	l.finish()
}

// drillDiskLow is RB-5: another tenant's messages fill the disks, and no space is added.
func drillDiskLow(d *drilling) {
	f := rig.LayFleet(d.t, 2, 1)
	for _, h := range f.Full() {
		h.MountSmall(192 << 20)
		h.Configure("low_space_bytes: 67108864\n")
	}
	f.StartAll()
	d.use(f)
	l := d.load("rb-5", nil)
	leader := f.LeaderHost("rb-5")
	d.at(leader)
	f.Command(leader, "tenant", "put", "acme")
	f.Command(leader, "queue", "create", "hoard", "--tenant", "acme")
	hoarder := f.Client(client.Options{Tenant: "acme", PublishTimeout: 2 * time.Second})
	// Either disk may be the first at its line. A host can also free a few MiB just after the last refused publish, so
	// the tenant keeps publishing until a host shows the alert's metric.
	var low *rig.Host
	stored := 0
	for low == nil {
		n := rig.FillWithMessages(d.t, hoarder, 64<<10, 100*time.Millisecond, "hoard")["hoard"]
		stored += n
		for _, h := range f.Full() {
			if strings.Contains(d.metrics(h), "tierq_disk_low 1\n") {
				low = h
			}
		}
		require.True(d.t, low != nil || n > 0, "publishes are refused, but no host shows tierq_disk_low 1")
	}
	d.say("tenant acme has published %d messages of 64 KiB that nobody takes", stored)
	d.say("host %d shows tierq_disk_low 1", low.ID)
	d.at(low)
	d.set("TENANT", "acme")
	d.set("QUEUE", "hoard")
	require.Regexp(d.t, `TENANT +QUEUE +BYTES.*\nacme +hoard `, d.do("look"))
	d.do("purge")
	d.set("QUEUE", "rb-5")
	d.do("over")
	l.finish()
}

// drillWitnessDown is RB-6 when the witness comes back.
func drillWitnessDown(d *drilling) {
	l := d.load("rb-6", nil)
	witness := d.f.Witness()
	d.at(witness)
	d.set("WITNESS_CONFIG", witness.Config)
	d.say("kill -9 of host %d, the witness", witness.ID)
	witness.Kill()
	d.awaitMetric(d.f.Full()[0], fmt.Sprintf("tierq_host_heard{host=\"%d\",role=\"witness\"} 0", witness.ID))
	d.do("look")
	d.do("start")
	d.do("over")
	l.finish()
}

// drillWitnessLost is RB-6 when it does not.
func drillWitnessLost(d *drilling) {
	d.use(rig.NewFleet(d.t, 2, 1))
	l := d.load("rb-6", nil)
	witness := d.f.Witness()
	d.at(witness)
	d.wipe(witness)
	d.awaitMetric(d.f.Full()[0], fmt.Sprintf("tierq_host_heard{host=\"%d\",role=\"witness\"} 0", witness.ID))
	d.do("look")
	d.newHost("witness")
	d.do("replace")
	witness.Gone = true
	d.do("over")
	other := d.f.Other(d.f.LeaderHost("rb-6"))
	d.say("the new witness votes: kill -9 of host %d, and publishes go on", other.ID)
	other.Kill()
	l.goesOn()
	other.Restart()
	d.f.AwaitTwoCopies("rb-6")
	l.finish()
}

// drillBothLost is RB-7: both full hosts of the fleet are gone, and a backup is there.
func drillBothLost(d *drilling) {
	d.use(rig.NewFleet(d.t, 2, 1))
	l := d.keep("rb-7", 200)
	d.set("BACKUPS", filepath.Join(d.t.TempDir(), "backups"))
	d.do("save")
	const later = 50
	l.publishUncounted(later)
	for _, h := range d.f.Hosts {
		d.wipe(h)
	}
	d.do("verify")
	d.startNewFleet("start")
	d.do("restore")
	d.do("resume")
	d.do("over")
	d.say("%d messages were published after the backup: lost, as the page says", later)
	l.consumeAll(d.f)
}

// startNewFleet lays a fleet of new hosts and runs the block that starts it.
func (d *drilling) startNewFleet(block string) {
	d.t.Helper()
	f := rig.LayFleet(d.t, 2, 1)
	d.use(f)
	d.at(f.Host(1))
	d.set("NEW_CONFIG", f.Host(2).Config)
	d.set("NEW_HOST", "2")
	d.set("WITNESS_CONFIG", f.Host(3).Config)
	d.do(block)
}

// drillNewestLost is RB-8: the host with the newest copy is gone, and its fleet is left.
func drillNewestLost(d *drilling) {
	d.use(rig.NewFleet(d.t, 2, 1))
	l := d.keep("rb-8", 200)
	d.loseNewest(l)
	old := d.f
	d.startNewFleet("new-fleet")
	d.do("over")
	l.consumeAll(d.f)
	for _, h := range old.Hosts {
		h.Kill()
	}
}

// drillNewestLostInPlace is RB-8 in a fleet that still has its catalog.
func drillNewestLostInPlace(d *drilling) {
	f := rig.NewFleet(d.t, 3, 1)
	d.use(f)
	l := d.keep("rb-8", 200)
	gone, survivor := d.loseNewest(l)
	d.at(survivor)
	d.set("GONE_HOST", strconv.FormatUint(gone.ID, 10))
	d.do("in-place")
	gone.Gone = true
	d.use(f)
	d.do("over")
	l.consumeAll(f)
}

// loseNewest loses the leader's host while the other full replica lacks messages, and takes what that one has into a backup.
func (d *drilling) loseNewest(l *traffic) (gone, survivor *rig.Host) {
	d.t.Helper()
	gone = d.f.LeaderHost(l.queue)
	q, err := d.f.Describe(l.queue)
	require.NoError(d.t, err)
	var witness *rig.Host
	for _, r := range q.Partitions[0].Replicas {
		switch h := d.f.Host(r.Host); {
		case h.Role == "witness":
			witness = h
		case h != gone:
			survivor = h
		}
	}
	d.say("kill -9 of host %d; host %d leads", survivor.ID, gone.ID)
	survivor.Kill()
	const later = 50
	l.publishUncounted(later)
	d.say("%d messages were published with one data copy", later)
	d.wipe(gone)
	survivor.Start()
	d.at(survivor)
	d.awaitState(survivor, 3)
	d.do("look")
	d.do("stop")
	wal := filepath.Join(d.t.TempDir(), "wal")
	require.NoError(d.t, os.CopyFS(wal, os.DirFS(filepath.Join(witness.Dir, "wal"))))
	d.set("WITNESS_WAL", wal)
	d.set("BACKUP", filepath.Join(d.t.TempDir(), "recovered"))
	printed := d.do("plan")
	number := regexp.MustCompile(`--accept (\d+)`).FindStringSubmatch(printed)
	require.NotNil(d.t, number, printed)
	d.set("NUMBER", number[1])
	d.do("take")
	return gone, survivor
}

// drillHostReplaced is RB-9: a full host is lost with its disk and replaced, then another one that runs.
func drillHostReplaced(d *drilling) {
	d.use(rig.NewFleet(d.t, 2, 1))
	l := d.load("rb-9", nil)
	lost := d.f.Other(d.f.LeaderHost("rb-9"))
	d.at(lost)
	d.wipe(lost)
	l.goesOn()
	d.do("look")
	d.newHost("full")
	d.do("join")
	d.do("lost")
	lost.Gone = true
	d.use(d.f)
	d.do("over")
	l.goesOn()
	d.newHost("full")
	drained := d.f.LeaderHost("rb-9")
	d.at(drained)
	d.say("host %d, which leads, is to be replaced too", drained.ID)
	require.Equal(d.t, rig.ExitRefused, drained.EndedBy(func() { d.do("drain") }), "its exit status")
	drained.Gone = true
	d.use(d.f) // neither of the first two addresses is left
	d.do("over")
	l.finish()
}

// drillCertificates is RB-10: every certificate of every host is replaced under load.
func drillCertificates(d *drilling) {
	const day = 24 * time.Hour
	f := rig.LayFleet(d.t, 2, 1)
	ca, roots := f.Secure(10 * day)
	f.StartAll()
	d.use(f)
	d.set("TIERQ_CA", roots)
	d.set("CA", roots)
	l := d.load("rb-10", nil)
	for _, h := range f.Hosts {
		d.at(h)
		for _, use := range []string{"peer", "api"} {
			if use == "api" && h.Role == "witness" {
				continue
			}
			d.set("CERT", filepath.Join(h.Certs(use), "cert.pem"))
			d.set("KEY", filepath.Join(h.Certs(use), "key.pem"))
			cert, key := ca.Issue(40*day, "127.0.0.1")
			certstest.Write(d.t, d.vars["CERT"]+".new", cert)
			certstest.Write(d.t, d.vars["KEY"]+".new", key)
			d.do("look")
			d.do("rotate")
			l.goesOn()
		}
		d.do("over")
	}
	l.finish()
}

// drillUpgrade is RB-11: to another version of the program, and back. The way back needs two versions of one
// format level; TestUpgrade goes from one level to the next.
func drillUpgrade(d *drilling) {
	l := d.load("rb-11", nil)
	d.do("look")
	now := versionOf(d.t, d.f.Hosts[0])
	d.roll(l, rig.OtherProgram(d.t))
	require.NotEqual(d.t, now, versionOf(d.t, d.f.Hosts[0]))
	d.do("over")
	d.roll(l, "")
	require.Equal(d.t, now, versionOf(d.t, d.f.Hosts[0]))
	d.do("over")
	l.finish()
}

// roll puts another program in place on one host after the other.
func (d *drilling) roll(l *traffic, program string) {
	d.t.Helper()
	w := d.f.Witness()
	for _, h := range append(d.f.Full(), w) {
		d.at(h)
		was := versionOf(d.t, h)
		h.Program = program
		if h == w {
			d.set("WITNESS_CONFIG", w.Config)
			d.do("witness")
		} else {
			d.do("host")
		}
		l.goesOn()
		d.say("host %d ran %s, and runs %s", h.ID, was, versionOf(d.t, h))
	}
}

// versionOf asks a host which program it runs.
func versionOf(t *testing.T, h *rig.Host) string {
	t.Helper()
	version := "a version that does not say so"
	rig.Eventually(t, rig.ReadyWithin, fmt.Sprintf("host %d says its version", h.ID), func() error {
		page, err := h.Get("/metrics")
		if m := regexp.MustCompile(`tierq_build_info\{version="([^"]*)"\} 1`).FindSubmatch(page); m != nil {
			version = string(m[1])
		}
		return err
	})
	return version
}

// drillBacklog is RB-13: nobody receives.
func drillBacklog(d *drilling) {
	l := d.keep("rb-13", 100)
	d.do("look")
	l.consumeAll(d.f)
	d.do("over")
}

// drillDeadLetters is RB-14: a consumer rejects.
func drillDeadLetters(d *drilling) {
	const messages = 5
	c := d.f.Client(client.Options{})
	d.keepIn(c, "rb-14", messages)
	ctx, cancel := context.WithTimeout(context.Background(), rig.ReadyWithin)
	defer cancel()
	settle := func(how func(receipts []string) ([]client.Settled, error)) {
		for left := messages; left > 0; {
			got, err := c.Receive(ctx, "rb-14", "workers", client.ReceiveOptions{Max: left})
			require.NoError(d.t, err)
			for _, m := range got {
				s, err := how([]string{m.Receipt})
				require.NoError(d.t, err)
				require.Nil(d.t, s[0].Err)
			}
			left -= len(got)
		}
	}
	settle(func(r []string) ([]client.Settled, error) {
		return c.Reject(ctx, "rb-14", "workers", "no such customer", r...)
	})
	d.do("look")
	d.do("redrive")
	d.do("over")
	settle(func(r []string) ([]client.Settled, error) { return c.Ack(ctx, "rb-14", "workers", r...) })
	d.say("all %d were received again and acked", messages)
}

// drillGrowth is RB-16: a group's dead-letter queue is deleted, so the group cannot be made in a new partition.
// The growth is given up once, and begun again.
func drillGrowth(d *drilling) {
	l := d.keep("rb-16", 100)
	c := d.f.Client(client.Options{})
	ctx, cancel := context.WithTimeout(context.Background(), 2*rig.ReadyWithin)
	defer cancel()
	d.set("DEAD_QUEUE", "rb-16-dead")
	for _, line := range []string{
		"tierq queue create $DEAD_QUEUE",
		"tierq group configure $QUEUE $GROUP --dead-letter-queue $DEAD_QUEUE",
		"tierq queue delete $DEAD_QUEUE",
	} {
		d.command(runbook.Block{}, runbook.Command{Text: line})
	}
	grow := func() {
		d.say("tierq queue grow rb-16 --partitions 2")
		_, err := c.GrowQueue(ctx, "rb-16", 2)
		require.NoError(d.t, err)
	}
	awaitPartitions := func(want int) {
		rig.Eventually(d.t, rig.ReadyWithin, "the end of the growth", func() error {
			q, err := c.DescribeQueue(ctx, "rb-16")
			if err == nil && (len(q.Partitions) != want || q.GrowingTo != 0) {
				err = fmt.Errorf("%d partitions grow to %d, and %d are wanted", len(q.Partitions), q.GrowingTo, want)
			}
			return err
		})
	}
	grow()
	d.do("look")
	d.do("cancel")
	awaitPartitions(1)
	grow()
	d.do("create")
	awaitPartitions(2)
	d.do("over")
	l.consumeAll(d.f)
}

// drillClock is RB-17, on clocks that are right: a process cannot move the clock of its machine. TestClockJumps moves an injected one.
func drillClock(d *drilling) {
	l := d.keep("rb-17", 10)
	d.set("QUEUE", "rb-17")
	d.set("HOST", strconv.FormatUint(d.f.LeaderHost("rb-17").ID, 10))
	d.do("look")
	d.do("accept")
	d.do("over")
	l.consumeAll(d.f)
}

// drillRefusals is RB-15: a queue is full.
func drillRefusals(d *drilling) {
	c := d.f.Client(client.Options{PublishTimeout: 2 * time.Second})
	d.f.CreateQueue(c, "rb-15", &tierqv1.QueueOptions{MaxMessages: 10})
	d.set("QUEUE", "rb-15")
	publish := func() error {
		p, err := c.Publish(context.Background(), "rb-15", client.Message{Body: []byte("x")})
		if err == nil && p[0].Err != nil {
			err = p[0].Err
		}
		return err
	}
	var err error
	for n := 0; err == nil; n++ {
		require.Less(d.t, n, 20, "the queue has no bound")
		err = publish()
	}
	require.Equal(d.t, code.QueueFull, rig.CodeOf(err), "%v", err)
	d.say("a publish is refused: %v", err)
	d.do("look")
	d.do("purge")
	d.do("over")
	require.NoError(d.t, publish())
}

// keep publishes messages that nobody receives yet.
func (d *drilling) keep(queue string, n int) *traffic {
	d.t.Helper()
	return d.keepIn(d.f.Client(client.Options{}), queue, n)
}

func (d *drilling) keepIn(c *client.Client, queue string, n int) *traffic {
	d.t.Helper()
	d.createQueue(c, queue)
	l := &traffic{d: d, queue: queue, a: account.New(), stopPublisher: func() {}}
	var answers sync.WaitGroup
	for id := range uint64(n) {
		account.PublishOne(c, l.a, queue, id+1, fmt.Appendf(nil, "kept %d", id), &answers)
	}
	answers.Wait()
	published, _ := l.a.Counts()
	require.Equal(d.t, n, published)
	rig.Eventually(d.t, rig.ReadyWithin, "both copies have them", func() error { return d.twoCopies(queue) })
	d.say("%d messages were published to queue %s", n, queue)
	return l
}

// CreateQueue makes a queue of two full replicas and a witness with a group, whatever other hosts there are.
func (d *drilling) createQueue(c *client.Client, queue string) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), rig.ReadyWithin)
	defer cancel()
	_, err := c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: queue, Replicas: 2, Witnesses: 1})
	require.NoError(d.t, err)
	d.f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: queue, Name: "workers",
		Config: &tierqv1.GroupConfig{LeaseMs: drillLease}})
	d.set("QUEUE", queue)
	d.set("GROUP", "workers")
}

// twoCopies is nil once both full replicas of a queue have applied the same.
func (d *drilling) twoCopies(queue string) error {
	ds, err := d.f.Digests(queue)
	if err != nil {
		return err
	}
	if len(ds) != 2 {
		return fmt.Errorf("%d replicas", len(ds))
	}
	if ds[0].Error != "" || ds[1].Error != "" || ds[0].AppliedIndex != ds[1].AppliedIndex {
		return fmt.Errorf("%v", ds)
	}
	d.f.AwaitTwoCopies(queue)
	return nil
}

// publishUncounted publishes messages that the page says may be lost: no account expects them.
func (l *traffic) publishUncounted(n int) {
	t := l.d.t
	t.Helper()
	c := l.d.f.Client(client.Options{})
	ctx, cancel := context.WithTimeout(context.Background(), rig.ReadyWithin)
	defer cancel()
	for i := range n {
		p, err := c.Publish(ctx, l.queue, client.Message{Body: fmt.Appendf(nil, "lost %d", i)})
		require.NoError(t, err)
		require.Nil(t, p[0].Err)
	}
	require.NoError(t, c.Close(ctx))
}

// consumeAll receives and acks all that was kept, at any fleet, and checks the account.
func (l *traffic) consumeAll(f *rig.Fleet) {
	t := l.d.t
	t.Helper()
	published, _ := l.a.Counts()
	stop := account.Consume(f, l.a, l.queue, "workers", 1, nil)
	rig.Eventually(t, rig.ReadyWithin, fmt.Sprintf("%d messages are received and acked", published), func() error {
		if _, acked := l.a.Counts(); acked < published {
			return fmt.Errorf("%d are acked", acked)
		}
		return nil
	})
	stop()
	s := l.a.Verify(t)
	require.Zero(t, s.Lost)
	l.d.say("%s", s)
}
