package scenario

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/health"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

const (
	silence = time.Second
	// logEnd is the last entry of every shard.
	logEnd = 10_000
)

// world is a fleet in which every report arrives at once.
type world struct {
	t      *testing.T
	out    strings.Builder
	now    time.Duration // since all hosts have started
	state  *catalog.State
	view   *catalog.View
	index  uint64
	hosts  []*host // by id, from 1
	shards map[uint64]*shard

	repairAfter time.Duration
	onChange    func(shard uint64, c moves.Change, r catalog.Replica) // of a membership

	cut       []health.Link
	unheard   map[[2]uint64]time.Duration // since when a host does not hear another one that runs
	standings []peer.StandingReport
	damaged   []peer.DamagedReplica

	// crashing makes the first attempt at each report of a move fail.
	crashing bool
	crashed  map[catalog.MoveReport]bool

	changing sync.Mutex // the planner proposes side by side
}

// shard is what the Raft engines know of one shard.
type shard struct {
	members moves.Membership
	leader  queue.ReplicaID
	lag     map[queue.ReplicaID]uint64
	bytes   uint64
	first   uint64 // the first entry in the logs
}

func (w *world) say(format string, args ...any) { fmt.Fprintf(&w.out, format+"\n", args...) }

func (w *world) host(id uint64) *host { return w.hosts[id-1] }

func (w *world) replica(shard uint64, id queue.ReplicaID) catalog.Replica {
	p, _ := w.view.Placement(shard)
	r, _ := p.Replica(id)
	return r
}

// apply commits a command of the catalog, and tells all hosts.
func (w *world) apply(c catalog.Command) catalog.Result {
	w.index++
	r := w.state.Apply(w.index, c)
	require.NoError(w.t, w.state.Check())
	w.view = w.state.Seal()
	for _, h := range w.hosts {
		h.roster.Set(w.view)
	}
	return r
}

func (w *world) mustApply(c catalog.Command) {
	r := w.apply(c)
	require.NoError(w.t, r.Err())
}

// Change implements moves.Catalog.
func (w *world) Change(_ context.Context, c catalog.Command) (catalog.Result, error) {
	w.changing.Lock()
	defer w.changing.Unlock()
	if report, ok := c.(*catalog.MoveReport); ok && w.crashing && !w.crashed[*report] {
		w.crashed[*report] = true
		w.say("shard %d: the host crashes before its report", report.Shard)
		return catalog.Result{}, errCrash
	}
	r := w.apply(c)
	return r, r.Err()
}

var errCrash = errors.New("crash")

// Read implements moves.Catalog.
func (w *world) Read(context.Context) (*catalog.View, error) { return w.view, nil }

// running returns the replica of a shard that a host runs.
func (w *world) running(hostID, shard uint64) (catalog.Replica, bool) {
	p, _ := w.view.Placement(shard)
	r, ok := p.OnHost(hostID)
	return r, ok && w.shards[shard] != nil && !w.host(hostID).down && r.State == catalog.ReplicaStarted
}

// bear gives a new shard its first members.
func (w *world) bear(id uint64) {
	s := &shard{lag: map[queue.ReplicaID]uint64{}, first: 1, members: moves.Membership{
		Full: map[queue.ReplicaID]uint64{}, NonVoting: map[queue.ReplicaID]uint64{},
		Witnesses: map[queue.ReplicaID]uint64{},
	}}
	w.shards[id] = s
	p, _ := w.view.Placement(id)
	for _, r := range p.Replicas {
		if r.Birth == catalog.BirthWitness {
			s.members.Witnesses[r.ID] = r.HostID
			w.mustApply(&catalog.ReplicaReport{Shard: id, Replica: r.ID, Kind: catalog.ReportMember})
		} else {
			s.members.Full[r.ID] = r.HostID
		}
	}
	w.startAndRemove(id)
}

// startAndRemove does what the live hosts' reconcilers do with planned and retired replicas.
func (w *world) startAndRemove(shard uint64) {
	p, _ := w.view.Placement(shard)
	for _, r := range p.Replicas {
		report := &catalog.ReplicaReport{Shard: shard, Replica: r.ID}
		switch {
		case w.host(r.HostID).down:
		case r.State == catalog.ReplicaPlanned:
			report.Kind, report.Nonce = catalog.ReportStarted, 1
			w.mustApply(report)
		case r.State == catalog.ReplicaRetired:
			report.Kind = catalog.ReportRemoved
			w.mustApply(report)
			w.unmark(shard, r.ID)
			w.say("shard %d: host %d removes the data of replica %d", shard, r.HostID, r.ID)
		}
	}
}

func (w *world) unmark(shard uint64, id queue.ReplicaID) {
	w.standings = slices.DeleteFunc(w.standings, func(s peer.StandingReport) bool {
		return s.Shard == shard && s.Replica == uint64(id)
	})
	w.damaged = slices.DeleteFunc(w.damaged, func(d peer.DamagedReplica) bool {
		return d.Shard == shard && d.Replica == uint64(id)
	})
}

// voters returns those of some members of a shard that run, by id.
func (w *world) voters(shard uint64, members map[queue.ReplicaID]uint64) []queue.ReplicaID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(members)), func(id queue.ReplicaID) bool {
		r, runs := w.running(members[id], shard)
		return !runs || r.ID != id
	})
}

// settle holds the elections, and lets every host take up the reports.
func (w *world) settle() {
	for id, s := range w.shards {
		full, witnesses := w.voters(id, s.members.Full), w.voters(id, s.members.Witnesses)
		switch {
		case len(full) == 0 || 2*(len(full)+len(witnesses)) <= len(s.members.Full)+len(s.members.Witnesses):
			s.leader = 0
		case !slices.Contains(full, s.leader):
			s.leader = full[0]
		}
	}
	for _, h := range w.hosts {
		h.roster.Judge()
		own := slices.DeleteFunc(slices.Clone(w.standings), func(s peer.StandingReport) bool {
			return w.replica(s.Shard, queue.ReplicaID(s.Replica)).HostID != h.id
		})
		h.standings.Replace(h.standings.Gather(w.view, own))
	}
}

// wait lets time pass. The hosts that run look at each other once a second.
func (w *world) wait(d time.Duration) {
	for end := w.now + d; w.now < end; {
		w.now += silence
		for _, h := range w.hosts {
			if slices.ContainsFunc(w.hosts, func(h *host) bool { return h.hangs }) {
				h.roster.Judge()
			}
			if !h.down && w.repairAfter > 0 {
				h.planner.Watch.Look()
			}
		}
	}
}

// leader returns the host that leads a shard; nil if there is none.
func (w *world) leader(shard uint64) *host {
	if id := w.shards[shard].leader; id != 0 {
		return w.host(w.replica(shard, id).HostID)
	}
	return nil
}

// round gives each host one turn of its reconciler, and returns what the moves wait for.
func (w *world) round() (waits []string) {
	ctx := w.t.Context()
	note := func(shard uint64, err error) {
		if err != nil && !errors.Is(err, errCrash) {
			require.True(w.t, moves.IsTransient(err), "the reconciler would not try again soon: %v", err)
			waits = append(waits, fmt.Sprintf("shard %d: %s", shard, strings.SplitN(err.Error(), ": ", 2)[1]))
		}
		w.settle()
	}
	if h := w.leader(catalog.ShardID); h != nil {
		note(catalog.ShardID, h.planner.Plan(ctx))
	}
	for _, id := range slices.Sorted(maps.Keys(w.shards)) {
		w.startAndRemove(id)
		w.settle()
		for _, h := range w.hosts {
			if r, runs := w.running(h.id, id); runs {
				note(id, h.mover.Leave(ctx, id, r))
			}
		}
		if h := w.leader(id); h != nil {
			note(id, h.mover.Advance(ctx, id))
		}
	}
	return slices.Compact(waits)
}

// run goes on until nothing changes any more.
func (w *world) run() {
	for range 100 {
		version, said := w.view.Version(), w.out.Len()
		if waits := w.round(); version == w.view.Version() && said == w.out.Len() {
			for _, wait := range waits {
				w.say("%s", wait)
			}
			return
		}
	}
	w.t.Fatal("the fleet does not come to rest:\n", w.out.String())
}
