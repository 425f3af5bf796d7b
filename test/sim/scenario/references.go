//go:build sim && linux && amd64

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"sync"
	"time"
	_ "unsafe" // for go:linkname

	raft "github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/test/sim/internal/disk"
	"github.com/tierq/tierq/wal"
)

// references are a host's settings for bodies that stay in its Raft log. Only the first one has a configuration key.
type references struct {
	off        bool
	minBytes   int
	spillAfter time.Duration
}

// tuneReferences returns the other two settings of a host that starts.
//
//go:linkname tuneReferences github.com/tierq/tierq/host.tuneReferences
var tuneReferences func(hostID uint64) (minBytes int, spillAfter time.Duration)

// anyReferences draws the settings for one start. The hosts of a fleet therefore store a message in different forms,
// and a host finds references that it would not write now.
func (f *fleet) anyReferences() references {
	if f.references != nil {
		return *f.references
	}
	return references{f.oneIn(6), pick(f.run, 1, 1, 128, 1000), pick(f.run, sec, 4*sec, time.Minute)}
}

// crashedDisk is a copy of a full host's disk as a crash has left it.
type crashedDisk struct {
	host *host
	disk *disk.Disk
}

// referenceChecker checks that every reference on a crashed disk resolves. It works beside the scenario, because a
// crash may come inside a host's fsync, where nothing may wait.
type referenceChecker struct {
	disks   chan crashedDisk
	pending sync.WaitGroup
}

// watchReferences lets the hosts take their drawn settings, and starts the checker.
func (f *fleet) watchReferences() {
	tuneReferences = func(hostID uint64) (int, time.Duration) {
		return f.drawn[hostID].minBytes, f.drawn[hostID].spillAfter
	}
	f.drawn, f.crashed.disks = map[uint64]references{}, make(chan crashedDisk, 1<<10)
	go func() {
		for crashed := range f.crashed.disks {
			f.checkReferences(crashed)
			f.crashed.pending.Done()
		}
	}()
}

// noteCrash has the disk of a host checked, unless the scenario has damaged it, or has too many hosts to copy disks.
func (f *fleet) noteCrash(h *host) {
	if h.full && !f.config.Single && h != f.wrongLog && h != f.wrongState && f.manyHosts == 0 {
		copied := h.Disk.Clone()
		copied.OnSaved, copied.Capacity = nil, 2*diskBytes
		f.crashed.pending.Add(1)
		f.crashed.disks <- crashedDisk{h, copied}
	}
}

// checkReferences reads every referenced body, as a forced recovery would.
func (f *fleet) checkReferences(c crashedDisk) {
	const dir = "/crashed" // Pebble has one table of locked files for all machines.
	var lost []string
	var retained bool
	f.world.NewMachine("inspector", netip.Addr{}, c.disk).Inspect(func() {
		if os.Rename(c.host.dataDir(), dir) != nil {
			return
		}
		report, _ := wal.Stats(dir + "/wal")
		retained = slices.ContainsFunc(report.Replicas, func(r wal.ReplicaReport) bool { return r.RetainedBytes > 0 })
		s, err := raft.OpenSalvage(dir)
		if err != nil { // The host has not joined its fleet yet. Any other cause fails its next start too.
			return
		}
		defer s.Close()
		for _, tenant := range append(s.Catalog().Tenants(), catalog.Tenant{}) {
			shards, _ := s.Shards(tenant.Name)
			for _, sh := range shards {
				if sh.LostBodies > 0 && !sh.NoLog { // A removal takes a replica's log first, and then its state.
					lost = append(lost, fmt.Sprintf("%d in shard %d", sh.LostBodies, sh.Shard))
				}
			}
		}
	})
	if len(lost) > 0 {
		f.fail("G1: after a crash of %v, references point at nothing: %v", c.host, lost)
	}
	if f.count("total: stores whose references were checked after a crash"); retained {
		f.count("total: crashes with bodies behind the compacted log")
	}
}

// retainedBodies is how many messages withRetainedBodies publishes once all hosts write references.
const retainedBodies = 60

// withRetainedBodies starts a fleet whose hosts all keep bodies in their logs, and publishes about 3 MB.
func withRetainedBodies(r *run, s settings, spillAfter time.Duration) (*users, *queue) {
	s.references = &references{minBytes: 1, spillAfter: spillAfter}
	s.config.Cold, s.config.MaxLogBytes = node.ColdConfig{}, 32<<20
	u, q := withMessages(r, s)
	q.steady = true
	u.within(recoveryTime, "recovery: the hosts write no references", func(context.Context) error {
		u.send(q, 1)
		return u.eachRetains(true)
	})
	q.padding = 300 << 10
	u.send(q, retainedBodies)
	q.padding = 0
	return u, q
}

var retainsNothing = regexp.MustCompile(`tierq_wal_retained_bytes 0\b`)

// eachRetains returns an error unless each full host retains entries for its store, or unless none does.
func (f *fleet) eachRetains(some bool) error {
	for _, h := range f.fullHosts() {
		err := attempt(5*sec, func(ctx context.Context) error {
			text, err := h.get(ctx, "/metrics")
			if err == nil && retainsNothing.MatchString(text) == some {
				err = fmt.Errorf("%v retains entries: %v", h, !some)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// sweepSpill moves bodies from the compacted log into the store, flushes the store, and frees the log's segments. The
// publishes make the log write down what it has dropped.
func sweepSpill(r *run) (*users, func()) {
	s := r.anySettings("FFW", "FFW", "FFF")
	s.config.CatchUp.LogEntries = 16
	u, q := withRetainedBodies(r, s, 6*sec)
	return u, func() {
		for range 6 {
			time.Sleep(2 * sec)
			u.send(q, 1)
		}
		u.within(3*time.Minute, "G9: bodies stay in the log", func(context.Context) error {
			return u.eachRetains(false)
		})
	}
}

// flipReferencedBit stops a host, and flips a bit in a body that only that host's log has. It returns false if no
// sealed segment has such a body. Damage in the newest segment cannot be told from a damaged vote.
func (u *users) flipReferencedBit(h *host, q *queue) bool {
	bodies := u.contents(u.client, q.name)
	u.terminate(h)
	report := h.readLog()
	// The seed decides the bodies' sizes, so at times only the first few references lie in sealed segments.
	for _, i := range u.rand.Perm(retainedBodies / 2) {
		body := bodies[len(bodies)-retainedBodies+i].Body
		for _, segment := range report.Segments[:max(len(report.Segments)-2, 0)] {
			var data []byte
			h.Inspect(func() { data, _ = os.ReadFile(segment.Path) })
			if at := bytes.Index(data, body[:markBytes]); at >= 0 {
				u.say("fault", "a bit of a referenced body flips in %s, at %d", segment.Path, at)
				h.inode(segment.Path).Flip(int64(at+u.rand.IntN(len(body))), u.rand.IntN(8))
				u.wrongLog, u.wrongState = h, h
				return true
			}
		}
	}
	return false
}

// damagedBody flips a bit in a referenced body on 2 + 1. The host must keep its log and its replica, and heal that
// replica. With few logEntries the record lies behind the compacted log, and otherwise the start would replay it.
func damagedBody(r *run, logEntries int64) {
	s := plainSettings("FFW", disk.Ordered)
	s.config.CatchUp.LogEntries = logEntries
	u, q := withRetainedBodies(r, s, time.Hour)
	u.awaitCurrent()
	h, before := u.holder(q), u.contents(u.client, q.name)
	p, err := u.anyPartition(q.ctx, q)
	u.must(err, "locate %s", q.name)
	replica := h.replicaOf(p.Shard)
	if !u.flipReferencedBit(h, q) {
		u.fail("no sealed segment of %v has a body", h)
	}
	u.open()
	healed := regexp.MustCompile(`tierq_catchup_fetches_total\{[^}]*healed[^}]*\} 1\b`)
	u.within(recoveryTime, "recovery: the replica is not healed", func(ctx context.Context) error {
		_, errCheck := u.client.CheckShard(ctx, q.name, 0, nil)
		text, err := h.get(ctx, "/metrics")
		if healed.MatchString(text) {
			return nil
		}
		return errors.Join(errors.New(h.Name), errCheck, err)
	})
	u.verify()
	after := u.contents(u.client, q.name)
	for i := range before {
		if !bytes.Equal(before[i].Body, after[i].Body) {
			u.fail("G1: message %d of %s has changed", before[i].Address, q.name)
		}
	}
	if now := h.replicaOf(p.Shard); now != replica {
		u.fail("recovery: replica %d of %v is replaced by %d, and not healed", replica, h, now)
	}
}

var referenceStories = map[string]func(*run){
	"damaged-body-behind-the-log": func(r *run) { damagedBody(r, 16) },
	"damaged-body-in-the-replay":  func(r *run) { damagedBody(r, 0) },

	"snapshot-over-references": func(r *run) { catchUpOverReferences(r, 0) },
	"fetch-over-references":    func(r *run) { catchUpOverReferences(r, 1) },
}

// catchUpOverReferences has a replica take a snapshot or a fetched state, which drops its Raft log, while its own state
// refers to entries of that log. The host loses power again and again meanwhile.
func catchUpOverReferences(r *run, minStateBytes int64) {
	s := plainSettings("FFW", disk.Ordered)
	s.config.CatchUp.LogEntries, s.config.CatchUp.MinStateBytes = 16, minStateBytes
	u, q := withRetainedBodies(r, s, time.Hour)
	away := u.holder(q)
	u.terminate(away)
	u.send(q, 200)
	time.Sleep(3 * sec)
	for range 6 {
		u.start(away)
		time.Sleep(u.upTo(3 * sec))
		u.powerOff(away)
	}
	u.verify()
}
