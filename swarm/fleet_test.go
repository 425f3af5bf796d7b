package swarm

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// The fleet in this file has real Auditors over states in memory, and runs on synctest's clock.

const (
	theShard = 2
	interval = 10 * time.Minute
)

var errRot = errors.New("wrong checksum")

var testSchema = Schema{
	VerifyPair: func(key, value []byte) error {
		if bytes.HasPrefix(value, []byte("rot")) {
			return fmt.Errorf("key %x: %w", key, errRot)
		}
		return nil
	},
	IsDamage:      func(err error) bool { return errors.Is(err, errRot) },
	DescribeKey:   func(key []byte) string { return fmt.Sprintf("%x", key) },
	DescribeValue: func(_, value []byte) string { return fmt.Sprintf("%.20s", value) },
}

func message(address uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte{kindMessage}, address))
}

type fakeReplica struct {
	Replica
	pairs         map[string]string
	broken        string
	medium, reads error
	heal          bool
	serving       uint64
	damaged       bool
	suspect       bool
	repairedAt    time.Time // scans fail before it
}

type fakeHost struct {
	f        *fleet
	id       uint64
	dir      string
	version  string
	audit    *Auditor
	absent   string
	lowSpace bool
	replicas map[uint64]*fakeReplica
	evidence []byte
	open     int
}

type fleet struct {
	t    *testing.T
	opts AuditOptions

	mu      sync.Mutex // guards the hosts and their replicas too
	hosts   []*fakeHost
	leader  uint64
	entries int
	rounds  []Report
	scrubs  []error
	errs    []error
	wire    map[string][]string // responses by operation
	onCall  func(to uint64, q request) error
}

func inFleet(t *testing.T, hosts int, opts AuditOptions, test func(*fleet)) {
	faketime.Test(t, func(t *testing.T) {
		opts.Interval = interval
		f := &fleet{t: t, opts: opts, leader: 1, wire: map[string][]string{}}
		for id := range uint64(hosts) {
			h := &fakeHost{f: f, id: id + 1, dir: t.TempDir() + "/checks", replicas: map[uint64]*fakeReplica{}}
			f.hosts = append(f.hosts, h)
			h.start()
		}
		defer func() {
			for _, h := range f.hosts {
				h.audit.Close()
				assert.Zero(t, h.open, "open snapshots at host %d", h.id)
			}
		}()
		f.create(theShard)
		f.publish(theShard, 1, 20, "body")
		test(f)
	})
}

func (f *fleet) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// pass moves the clock on, and returns when all that is due has been done.
func (f *fleet) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (f *fleet) host(id uint64) *fakeHost { return f.hosts[id-1] }

func (f *fleet) change(host uint64, do func(*fakeReplica)) {
	f.locked(func() { do(f.host(host).replicas[theShard]) })
}

func (f *fleet) set(host uint64, key, value string) {
	f.change(host, func(r *fakeReplica) { r.pairs[key] = value })
}

func (f *fleet) replica(host uint64) (out fakeReplica) {
	f.change(host, func(r *fakeReplica) { out = *r })
	return out
}

// counts returns the checkpoint entries and the rounds so far.
func (f *fleet) counts() (out [2]int) {
	f.locked(func() { out = [2]int{f.entries, len(f.rounds)} })
	return out
}

func (f *fleet) create(shard uint64) {
	for _, h := range f.hosts {
		f.locked(func() {
			h.replicas[shard] = &fakeReplica{Replica: Replica{ID: h.id, Applied: 1, Unused: true},
				pairs: map[string]string{"\x01": "meta"}}
		})
		h.audit.Started(shard, h.id, 0)
	}
}

func (f *fleet) publish(shard, first, count uint64, body string) {
	f.locked(func() {
		for _, h := range f.hosts {
			r := h.replicas[shard]
			for i := range count {
				r.pairs[message(first+i)] = body
			}
			r.Applied, r.Unused, r.SizeBytes = r.Applied+1, false, r.SizeBytes+count*uint64(len(body))
		}
	})
}

// rebuild gives a host a new replica, which is a copy of another host's.
func (f *fleet) rebuild(host, from uint64) {
	h, source, id := f.host(host), f.replica(from), f.replica(host).ID+10
	h.audit.Stopped(theShard)
	f.change(host, func(r *fakeReplica) {
		*r = fakeReplica{Replica: source.Replica, pairs: maps.Clone(source.pairs)}
		r.ID = id
	})
	h.audit.Started(theShard, id, 0)
	h.audit.Installed(theShard)
}

func (f *fleet) await(host uint64, begun Report) Report {
	r, known := f.host(host).audit.Await(f.t.Context(), begun.Shard, begun.Round)
	require.True(f.t, known)
	require.Equal(f.t, PhaseDone, r.Phase)
	return r
}

func (f *fleet) check() Report { return f.await(f.leader, f.host(f.leader).audit.Check(theShard)) }

func (f *fleet) history(host uint64) History {
	h, _ := f.host(host).audit.History(theShard)
	return h
}

// summary is a report's verdict and outcomes in one line.
func summary(r Report) string {
	out := string(r.Verdict) + ":"
	for _, row := range r.Replicas {
		out += " " + string(row.Outcome)
		if row.Heal {
			out += "+heal"
		}
	}
	return out
}

func (h *fakeHost) start() {
	f := h.f
	o := f.opts
	o.Host, o.Schema, o.Self, o.Dir, o.Version = h, testSchema, h.id, h.dir, h.version
	o.OnRound = func(r Report, _ bool) { f.locked(func() { f.rounds = append(f.rounds, r) }) }
	o.OnScrub = func(_ uint64, err error) { f.locked(func() { f.scrubs = append(f.scrubs, err) }) }
	o.OnError = func(err error) { f.locked(func() { f.errs = append(f.errs, err) }) }
	a := NewAuditor(o)
	f.locked(func() {
		h.audit, h.absent = a, ""
		for shard, r := range h.replicas {
			a.Started(shard, r.ID, r.Applied)
		}
	})
	a.Start()
}

func (h *fakeHost) stop() {
	h.f.locked(func() { h.absent = "the host is silent" })
	h.audit.Close()
}

func (h *fakeHost) restart() {
	h.stop()
	h.start()
}

func (h *fakeHost) Replica(shard uint64) (out Replica, ok bool) {
	h.f.locked(func() {
		if r := h.replicas[shard]; r != nil {
			out, ok = r.Replica, true
			out.LeaderHost = h.f.leader
		}
	})
	return out, ok
}

func (h *fakeHost) snapshotLocked(shard uint64) *fakeSnapshot {
	h.open++
	s := &fakeSnapshot{h: h, fakeReplica: *h.replicas[shard]}
	s.pairs, s.keys = maps.Clone(s.pairs), slices.Sorted(maps.Keys(s.pairs))
	return s
}

func (h *fakeHost) Snapshot(shard uint64) (s Snapshot, index uint64, _ error) {
	h.f.locked(func() { s, index = h.snapshotLocked(shard), h.replicas[shard].Applied })
	return s, index, nil
}

func (h *fakeHost) CheckMedium(shard uint64, _ Pace) (err error) {
	h.f.locked(func() { err, h.replicas[shard].suspect = h.replicas[shard].medium, false })
	return err
}

func (h *fakeHost) Suspect(shard uint64) (suspect bool) {
	h.f.locked(func() { suspect = h.replicas[shard] != nil && h.replicas[shard].suspect })
	return suspect
}

func (h *fakeHost) Members(shard uint64) (out []Member) {
	h.f.locked(func() {
		for _, other := range h.f.hosts {
			if r := other.replicas[shard]; r != nil {
				out = append(out, Member{r.ID, other.id, r.Quarantined, r.Unproven, other.absent})
			}
		}
	})
	return out
}

func (h *fakeHost) Deleted(shard uint64) bool { return len(h.Members(shard)) == 0 }

func (h *fakeHost) Propose(_ context.Context, shard, checkpoint uint64) (index uint64, _ error) {
	var hooks []func()
	h.f.locked(func() {
		h.f.entries++
		for _, other := range h.f.hosts {
			r, a := other.replicas[shard], other.audit
			if r.Applied++; r.Checkpoint != checkpoint {
				s := other.snapshotLocked(shard)
				hooks = append(hooks, func() { a.Checkpointed(shard, s.Applied, s) })
			}
			r.Checkpoint = checkpoint
		}
		index = h.replicas[shard].Applied
	})
	for _, hook := range hooks {
		hook()
	}
	return index, nil
}

func (h *fakeHost) Call(ctx context.Context, to uint64, raw []byte) ([]byte, error) {
	f := h.f
	var q request
	err := json.Unmarshal(raw, &q)
	var hook func(uint64, request) error
	if f.locked(func() { hook = f.onCall }); hook != nil {
		err = errors.Join(err, hook(to, q))
	}
	var a *Auditor
	f.locked(func() {
		if a = f.host(to).audit; h.absent != "" || f.host(to).absent != "" {
			err = errors.New("no connection")
		}
	})
	if err != nil {
		return nil, err
	}
	out, err := a.Serve(ctx, raw)
	f.locked(func() { f.wire[q.Op] = append(f.wire[q.Op], string(out)) })
	return out, err
}

func (h *fakeHost) Enforce(report Report, own ReplicaReport) error {
	h.f.locked(func() {
		r := h.replicas[report.Shard]
		r.Quarantined, r.heal, r.serving = r.Quarantined || own.Outcome == OutcomeWrong, r.heal || own.Heal, 0
		r.Unproven = r.Unproven && !own.suspect()
		if own.Outcome == OutcomeDifferent {
			r.serving = report.Serving
		}
	})
	return nil
}

func (h *fakeHost) Damaged(shard uint64, _ error) {
	h.f.locked(func() { h.replicas[shard].damaged = true })
}

func (h *fakeHost) LowSpace() (low bool) {
	h.f.locked(func() { low = h.lowSpace })
	return low
}

func (h *fakeHost) SaveEvidence(_, _ uint64, data []byte) error {
	h.f.locked(func() { h.evidence = data })
	return nil
}

func (h *fakeHost) Evidence(uint64) (data []byte, _ error) {
	h.f.locked(func() { data = h.evidence })
	return data, nil
}

type fakeSnapshot struct {
	h *fakeHost
	fakeReplica
	keys []string
}

func (s *fakeSnapshot) Scan(from []byte, yield func(key, value []byte) error) error {
	if s.pairs == nil {
		panic("the snapshot is closed")
	}
	if time.Now().Before(s.repairedAt) {
		return errRot
	}
	start, _ := slices.BinarySearch(s.keys, string(from))
	for _, key := range s.keys[start:] {
		if err := yield([]byte(key), []byte(s.pairs[key])); err != nil {
			return err
		}
	}
	return s.reads
}

func (s *fakeSnapshot) CheckInvariants(pace Pace) (string, error) {
	if err := pace(int(s.SizeBytes)); err != nil {
		return "", err
	}
	return s.broken, nil
}

func (s *fakeSnapshot) Close() error {
	s.pairs = nil
	s.h.f.locked(func() { s.h.open-- })
	return nil
}
