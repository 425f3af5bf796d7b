package host

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

const (
	// catchUpTick is how often a host looks at fetches and holds. A host without any rests.
	catchUpTick = 50 * time.Millisecond
	// fetchSilence is how long the fetches of a silent host still count.
	fetchSilence = 10 * time.Second
	// probeTicks bounds the time from one placeholder of a leader to the next.
	probeTicks = 20
)

// catchUp runs this host's fetches, and holds its logs for the fetches of all hosts (DESIGN.md#catch-up).
type catchUp struct {
	service
	engine    *engine
	disk      *disk
	journal   *datadir.Journal
	states    *states // nil on a witness host
	peers     *peer.Peers
	roster    *fleetview.Roster
	standings *quarantine.Table
	handover  *handover
	outbound  *stateSender
	troubles  *troubles
	isolation *isolation
	runner    *runner

	holds *logpin.Table
	wake  task.Signal
	turns chan struct{} // a token for each fetch that runs
	jobs  sync.Map      // shard → *fetchJob; only run adds to it
	// mended holds the replicas whose damage was healed in place. Further damage gets a rebuild.
	mended sync.Map

	fetched, healed, givenUp atomic.Uint64
}

func (c *catchUp) poke() { c.wake.Notify() }

// able says whether this host fetches and serves states. A switch cannot write its record to a stock log.
func (c *catchUp) able() bool {
	return c.cfg.Fetcher != nil && c.states != nil && c.engine.raftLog.Load() != nil
}

func (c *catchUp) run(ctx context.Context) {
	for c.able() {
		c.beginJobs()
		fetches := c.fetches()
		c.updateHolds(fetches)
		c.jobs.Range(func(_, j any) bool {
			j.(*fetchJob).review()
			return true
		})
		var tick <-chan time.Time
		if stages := c.dropStages(); stages+len(fetches)+len(c.holds.All()) > 0 {
			tick = time.After(catchUpTick)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick:
		case <-c.wake:
		}
	}
}

// beginJobs gives a job to each replica of this host that is invited, or is to be healed.
func (c *catchUp) beginJobs() {
	for _, s := range c.isolation.reports() {
		c.begin(replicaKey{Shard: s.Shard, Replica: s.Replica})
	}
	for _, d := range c.troubles.damaged() {
		c.begin(replicaKey{Shard: d.Shard, Replica: d.Replica})
	}
	for _, host := range c.roster.Catalog().Hosts() {
		told, _ := c.peers.CatchUp(host.ID)
		for _, i := range told.Invitations {
			c.begin(replicaKey{Shard: i.Shard, Replica: i.Replica})
		}
	}
}

func (c *catchUp) begin(key replicaKey) {
	if _, runs := c.jobs.Load(key.Shard); runs || !c.stays(key) {
		return
	}
	heal := c.needsHeal(key)
	if _, invited := c.invitation(key); !heal && (!invited || c.level(key.Shard)) {
		return
	}
	j := newFetchJob(c, key, heal)
	c.jobs.Store(key.Shard, j)
	c.tasks.Go(func(ctx context.Context) {
		j.run(ctx)
		c.jobs.Delete(key.Shard)
		c.peers.ReportSoon()
		c.poke()
	})
}

// stays says whether a replica is this host's, and its data are neither lost nor being removed.
func (c *catchUp) stays(key replicaKey) bool {
	rec := c.journal.Get(key)
	return key.Replica != 0 && c.roster.Present(key.Shard) == key && !rec.Lost && !rec.Removing
}

func (c *catchUp) needsHeal(key replicaKey) bool {
	return c.isolation.get(key).Heal || hasShard(c.troubles.damaged(), key.Shard)
}

// invitation returns the leader's invitation of a replica of this host, unless the leader's log reaches the replica.
func (c *catchUp) invitation(key replicaKey) (peer.Invitation, bool) {
	_, leader, _, _ := c.roster.Leader(key.Shard)
	told, age := c.peers.CatchUp(leader)
	marks, runs := c.engine.logMarks(key.Shard)
	for _, i := range told.Invitations {
		if (replicaKey{Shard: i.Shard, Replica: i.Replica}) == key {
			return i, runs && age < fetchSilence && max(marks.Commit, marks.Snapshot)+1 < i.First
		}
	}
	return peer.Invitation{}, false
}

// level says whether this host's replica has applied all that its leader last reported.
func (c *catchUp) level(shard uint64) bool {
	run, err := c.engine.running(shard)
	_, leader, _, _ := c.roster.Leader(shard)
	report, told := c.peers.Reported(leader, shard)
	return err == nil && (leader == c.cfg.HostID || told && run.applied.Load() >= max(report.Applied, 1))
}

func (c *catchUp) updateHolds(all []peer.FetchReport) {
	var fetches []logpin.Fetch
	heldLogs := map[uint64]int64{}
	for _, r := range all {
		f := logpin.Fetch{
			Key: logpin.Key{Shard: r.Shard, Replica: r.Replica}, Steps: r.Steps,
			Waiting: r.Phase == peer.PhaseWaiting, GivenUp: r.Phase == peer.PhaseGivenUp,
		}
		if run, err := c.engine.running(r.Shard); err == nil {
			f.Applied = run.applied.Load()
		} else if r.Host != c.cfg.HostID {
			continue
		}
		log, _ := c.engine.raftLog.Load().Replica(r.Shard, c.roster.Present(r.Shard).Replica)
		f.LogBytes = uint64(log.EntryBytes)
		fetches = append(fetches, f)
		if c.holds.Holds(r.Shard) {
			heldLogs[r.Shard] = log.EntryBytes
		}
	}
	spare, left := c.disk.Spare(), c.disk.logBound().heldBytes()
	for _, bytes := range heldLogs {
		if left -= bytes; left < 0 {
			spare = 0 // ends the holds whose logs have grown
		}
	}
	for key, s := range c.holds.Update(fetches, spare, time.Now()) {
		c.peers.ReportSoon()
		if s.First != 0 && s.Refused != nil && !errors.Is(s.Refused, logpin.ErrGivenUp) {
			c.log.Warn("the leader no longer waits for a replica's fetch, and streams the whole state",
				event.Is("hold-ended"), zap.Uint64("shard", key.Shard), zap.Uint64("replica", key.Replica),
				zap.Error(s.Refused))
		}
	}
}

// dropStages frees the stages that no fetch will use, and returns how many stages there were.
func (c *catchUp) dropStages() int {
	staged := c.states.store.Staged()
	for _, shard := range staged {
		if _, runs := c.jobs.Load(shard); !runs && (!c.stays(c.roster.Present(shard)) || c.level(shard)) {
			c.dropStage(shard)
		}
	}
	return len(staged)
}

func (c *catchUp) dropStage(shard uint64) {
	s, err := c.states.store.Shard(shard)
	if err == nil {
		err = s.DropStage()
	}
	if err != nil {
		c.log.Debug("a stage is not dropped yet", zap.Uint64("shard", shard), zap.Error(err))
	}
}

// streamArrives ends the fetch of a shard whose leader sends the whole state.
func (c *catchUp) streamArrives(shard uint64) {
	if j, ok := c.jobs.Load(shard); ok {
		j.(*fetchJob).cancel(errStreamed)
	}
}

// report returns what this host tells the others.
func (c *catchUp) report() peer.CatchUp {
	out := peer.CatchUp{Able: c.able()}
	c.jobs.Range(func(_, j any) bool {
		out.Fetches = append(out.Fetches, j.(*fetchJob).status.get())
		return true
	})
	for key, s := range c.holds.All() {
		i := peer.Invitation{Shard: key.Shard, Replica: key.Replica, First: s.First}
		if s.Held {
			i.HeldFrom = max(s.From, 1)
		}
		if s.First != 0 && s.Refused == nil {
			out.Invitations = append(out.Invitations, i)
		}
	}
	return out
}

func (c *catchUp) toldBy(hostID uint64) (told peer.CatchUp, age time.Duration) {
	if hostID == c.cfg.HostID {
		return c.report(), 0
	}
	return c.peers.CatchUp(hostID)
}

// healsInPlace says whether a wrong or damaged replica is left to its own host, and is not rebuilt.
func (c *catchUp) healsInPlace(shard uint64, id queue.ReplicaID) bool {
	hostID, _ := c.roster.HostOf(shard, id)
	told, _ := c.toldBy(hostID)
	return told.Able && !slices.ContainsFunc(told.Fetches, func(f peer.FetchReport) bool {
		return f.Shard == shard && f.Heal && f.Phase == peer.PhaseGivenUp
	})
}

// fetches implements RaftHost.Fetches.
func (c *catchUp) fetches() (all []peer.FetchReport) {
	for _, host := range c.roster.Catalog().Hosts() {
		if told, age := c.toldBy(host.ID); age < fetchSilence {
			all = append(all, told.Fetches...)
		}
	}
	slices.SortFunc(all, func(a, b peer.FetchReport) int {
		return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Host, b.Host))
	})
	return all
}

// CatchUpStats are a host's numbers for metrics.
type CatchUpStats struct {
	// Fetched, Healed and GivenUp count how this host's fetches have ended.
	Fetched, Healed, GivenUp uint64
	// StreamedBytes counts the whole states of queues that this host has sent through Raft.
	StreamedBytes uint64
	// Holds is the number of replicas for which this host keeps a log now.
	Holds int
}

// stats implements RaftHost.CatchUpStats.
func (c *catchUp) stats() CatchUpStats {
	s := CatchUpStats{Fetched: c.fetched.Load(), Healed: c.healed.Load(), GivenUp: c.givenUp.Load(),
		StreamedBytes: c.outbound.sentBytes.Load()}
	for _, state := range c.holds.All() {
		if state.Held {
			s.Holds++
		}
	}
	return s
}
