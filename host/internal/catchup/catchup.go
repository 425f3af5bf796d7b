package catchup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/transport"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

const (
	// checkEvery is how often the Manager checks its jobs and pins, while it has any.
	checkEvery = 50 * time.Millisecond
	// fetchSilence is how long this host still treats another host's reported fetches as running after that host has
	// stopped reporting.
	fetchSilence = 10 * time.Second
	// probeTicks is the most ticks that pass between two of a leader's attempts to send a follower a snapshot.
	probeTicks = 20
)

// Manager runs this host's fetches, and pins this host's logs for the fetches of all hosts.
type Manager struct {
	*env.Env
	engine      *engine.Engine
	disk        *storage.Disk
	journal     *datadir.Journal
	verdicts    *storage.Verdicts
	store       *store.Store // nil on a witness host
	peers       *peer.Peers
	roster      *fleetview.Roster
	standings   *quarantine.Table
	transfer    *election.LeaderTransfer
	outbound    *transport.SnapshotSender
	failures    *lifecycle.Failures
	isolation   *lifecycle.Isolation
	runner      *lifecycle.Runner
	fetcher     Fetcher
	onInstalled func(shard uint64)

	pins  *logpin.Table
	wake  task.Signal
	slots chan struct{} // a token for each fetch that runs
	jobs  sync.Map      // shard → *job; only Run adds to it
	// healedOnce holds the replicas whose damage was healed in place. A replica that is damaged again is rebuilt
	// instead.
	healedOnce sync.Map

	fetched, healed, givenUp atomic.Uint64
}

// Options are the parts and callbacks that a Manager uses.
type Options struct {
	Engine    *engine.Engine
	Storage   *storage.Storage
	Peers     *peer.Peers
	Roster    *fleetview.Roster
	Standings *quarantine.Table
	Transfer  *election.LeaderTransfer
	Snapshots *transport.SnapshotSender
	Runner    *lifecycle.Runner
	Failures  *lifecycle.Failures
	Isolation *lifecycle.Isolation
	// Pins is the table of pinned logs that NewPins has returned. Wake is the signal by which other parts wake the
	// Manager.
	Pins *logpin.Table
	Wake task.Signal
	// Fetcher and OnInstalled are those of host.Config. Each may be nil.
	Fetcher     Fetcher
	OnInstalled func(shard uint64)
}

// New returns a Manager that does nothing before Run.
func New(e *env.Env, o Options) *Manager {
	s := o.Storage
	return &Manager{
		Env: e, engine: o.Engine, disk: s.Disk, journal: s.Journal, verdicts: s.Verdicts, store: s.Store,
		peers: o.Peers, roster: o.Roster, standings: o.Standings, transfer: o.Transfer, outbound: o.Snapshots,
		failures: o.Failures, isolation: o.Isolation, runner: o.Runner, fetcher: o.Fetcher, onInstalled: o.OnInstalled,
		pins: o.Pins, wake: o.Wake, slots: make(chan struct{}, transport.SnapshotsAtOnce),
	}
}

// NewPins returns the table of pinned logs. The argument rtt is the interval of the engine's ticks. The leader renews a
// pin each time that it tries to send the follower a snapshot, so NewPins makes a pin last longer than the pause
// between two tries. The host creates the table before the Manager, because the transport and the compactor need it
// too.
//
// Blocking in the engine's SaveSnapshot call until the fetch ends could not replace the pins. That call does not know
// which follower it is for, and blocking it would prevent compaction only on the leader. It would also keep a snapshot
// of the store open, and delay the Raft snapshot for any other follower.
func NewPins(rtt time.Duration) *logpin.Table {
	return &logpin.Table{Lapse: 3*time.Second + probeTicks*rtt}
}

// Forget drops what the Manager remembers of a replica whose shard is gone.
func (m *Manager) Forget(key datadir.ReplicaKey) { m.healedOnce.Delete(key) }

// Wake makes Run check for new work now. It does not block.
func (m *Manager) Wake() { m.wake.Notify() }

// Enabled reports whether this host fetches and serves states. That takes a Fetcher, a store, and TierQ's own Raft log,
// because a swap cannot write its snapshot record to dragonboat's.
func (m *Manager) Enabled() bool {
	return m.fetcher != nil && m.store != nil && m.engine.RaftLog() != nil
}

// Run starts the fetches that are needed, cancels those that no longer are, and updates the pins, until ctx ends. It
// returns at once if the method Enabled returns false.
func (m *Manager) Run(ctx context.Context) {
	for m.Enabled() {
		m.beginJobs()
		fetches := m.Fetches()
		m.UpdatePins(fetches)
		m.jobs.Range(func(_, j any) bool {
			j.(*job).review()
			return true
		})
		var tick <-chan time.Time
		if stages := m.dropStages(); stages+len(fetches)+len(m.pins.All()) > 0 {
			tick = time.After(checkEvery)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick:
		case <-m.wake:
		}
	}
}

// beginJobs starts a job for each replica of this host that its leader has asked to fetch the state instead of getting
// a snapshot, or that needs a heal.
func (m *Manager) beginJobs() {
	for _, s := range m.isolation.Reports() {
		m.begin(datadir.ReplicaKey{Shard: s.Shard, Replica: s.Replica})
	}
	for _, d := range m.failures.Damaged() {
		m.begin(datadir.ReplicaKey{Shard: d.Shard, Replica: d.Replica})
	}
	for _, host := range m.roster.Catalog().Hosts() {
		told, _ := m.peers.CatchUp(host.ID)
		for _, i := range told.Invitations {
			m.begin(datadir.ReplicaKey{Shard: i.Shard, Replica: i.Replica})
		}
	}
}

func (m *Manager) begin(key datadir.ReplicaKey) {
	if _, runs := m.jobs.Load(key.Shard); runs || !m.stays(key) {
		return
	}
	heal := m.needsHeal(key)
	if _, invited := m.invitation(key); !heal && (!invited || m.isCaughtUp(key.Shard)) {
		return
	}
	j := newJob(m, key, heal)
	m.jobs.Store(key.Shard, j)
	m.Tasks.Go(func(ctx context.Context) {
		j.run(ctx)
		m.jobs.Delete(key.Shard)
		m.peers.ReportSoon()
		m.Wake()
	})
}

// stays reports whether a replica is this host's, and its data are neither lost nor being removed.
func (m *Manager) stays(key datadir.ReplicaKey) bool {
	rec := m.journal.Get(key)
	return key.Replica != 0 && m.roster.Present(key.Shard) == key && !rec.Lost && !rec.Removing
}

func (m *Manager) needsHeal(key datadir.ReplicaKey) bool {
	return (m.verdicts.Get(key).Heal || m.failures.IsDamaged(key.Shard)) && !m.isolation.AwaitsOperator(key)
}

// invitation returns the leader's request that a lagging replica of this host fetch the state, instead of getting a
// snapshot. It returns false if there is none, or if the leader's log still has the entries that the replica needs.
func (m *Manager) invitation(key datadir.ReplicaKey) (peer.Invitation, bool) {
	_, leader, _, _ := m.roster.Leader(key.Shard)
	told, age := m.peers.CatchUp(leader)
	marks, runs := m.engine.LogMarks(key.Shard)
	for _, i := range told.Invitations {
		if (datadir.ReplicaKey{Shard: i.Shard, Replica: i.Replica}) == key {
			return i, runs && age < fetchSilence && max(marks.Commit, marks.Snapshot)+1 < i.First
		}
	}
	return peer.Invitation{}, false
}

// isCaughtUp reports whether this host's replica has applied all that its leader last reported.
func (m *Manager) isCaughtUp(shard uint64) bool {
	run, err := m.engine.FullReplica(shard)
	_, leader, _, _ := m.roster.Leader(shard)
	report, told := m.peers.Reported(leader, shard)
	return err == nil && (leader == m.HostID || told && run.Applied() >= max(report.Applied, 1))
}

// UpdatePins pins the logs that the given fetches will replay, and ends the pins that have exceeded a limit.
func (m *Manager) UpdatePins(all []peer.FetchReport) {
	var fetches []logpin.Fetch
	heldLogs := map[uint64]int64{}
	for _, r := range all {
		f := logpin.Fetch{
			Key: logpin.Key{Shard: r.Shard, Replica: r.Replica}, Steps: r.Steps,
			Waiting: r.Phase == peer.PhaseWaiting, GivenUp: r.Phase == peer.PhaseGivenUp,
		}
		if run, err := m.engine.FullReplica(r.Shard); err == nil {
			f.Applied = run.Applied()
		} else if r.Host != m.HostID {
			continue
		}
		log, _ := m.engine.RaftLog().Replica(r.Shard, m.roster.Present(r.Shard).Replica)
		f.LogBytes = uint64(log.EntryBytes)
		fetches = append(fetches, f)
		if m.pins.Holds(r.Shard) {
			heldLogs[r.Shard] = log.EntryBytes
		}
	}
	spare, left := m.disk.Spare(), m.disk.LogBound().HeldBytes()
	for _, bytes := range heldLogs {
		if left -= bytes; left < 0 {
			// The pinned logs exceed their share of the log's limit. Claiming that the disk has no spare room makes
			// m.pins.Update end the pins whose logs have grown.
			spare = 0
		}
	}
	for key, s := range m.pins.Update(fetches, spare, time.Now()) {
		m.peers.ReportSoon()
		if s.First != 0 && s.Refused != nil && !errors.Is(s.Refused, logpin.ErrGivenUp) {
			m.Log.Warn("the leader no longer waits for a replica's fetch, and streams the whole state",
				event.Is("hold-ended"), zap.Uint64("shard", key.Shard), zap.Uint64("replica", key.Replica),
				zap.Error(s.Refused))
		}
	}
}

// dropStages deletes the staged data that no fetch will use, and returns how many stages there were.
func (m *Manager) dropStages() int {
	staged := m.store.Staged()
	for _, shard := range staged {
		if _, runs := m.jobs.Load(shard); !runs && (!m.stays(m.roster.Present(shard)) || m.isCaughtUp(shard)) {
			m.dropStage(shard)
		}
	}
	return len(staged)
}

func (m *Manager) dropStage(shard uint64) {
	s, err := m.store.Shard(shard)
	if err == nil {
		err = s.DropStage()
	}
	if err != nil {
		m.Log.Debug("a stage is not dropped yet", zap.Uint64("shard", shard), zap.Error(err))
	}
}

// OnSnapshotChunk cancels a shard's fetch, because its leader is sending a Raft snapshot.
func (m *Manager) OnSnapshotChunk(shard uint64) {
	if j, ok := m.jobs.Load(shard); ok {
		j.(*job).cancel(errStreamed)
	}
}

// Report returns this host's fetches, for the other hosts. The report also names the lagging followers that the leaders
// on this host ask to fetch, instead of sending them a snapshot.
func (m *Manager) Report() peer.CatchUp {
	out := peer.CatchUp{Able: m.Enabled()}
	m.jobs.Range(func(_, j any) bool {
		out.Fetches = append(out.Fetches, j.(*job).status.get())
		return true
	})
	for key, s := range m.pins.All() {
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

func (m *Manager) reportOf(hostID uint64) (told peer.CatchUp, age time.Duration) {
	if hostID == m.HostID {
		return m.Report(), 0
	}
	return m.peers.CatchUp(hostID)
}

// HealsInPlace reports whether a wrong or damaged replica's own host will heal it, so that no rebuild is needed. A
// replica of the catalog is always rebuilt.
func (m *Manager) HealsInPlace(shard uint64, id queue.ReplicaID) bool {
	hostID, _ := m.roster.HostOf(shard, id)
	told, _ := m.reportOf(hostID)
	return told.Able && shard != catalog.ShardID && !slices.ContainsFunc(told.Fetches, func(f peer.FetchReport) bool {
		return f.Shard == shard && f.Heal && f.Phase == peer.PhaseGivenUp
	})
}

// Fetches returns the fetches of the whole fleet, as their hosts last reported them, sorted by shard and host.
func (m *Manager) Fetches() (all []peer.FetchReport) {
	for _, host := range m.roster.Catalog().Hosts() {
		if told, age := m.reportOf(host.ID); age < fetchSilence {
			all = append(all, told.Fetches...)
		}
	}
	slices.SortFunc(all, func(a, b peer.FetchReport) int {
		return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Host, b.Host))
	})
	return all
}

// Stats counts a host's fetches, streamed snapshots and pinned logs, for metrics.
type Stats struct {
	// Fetched, Healed and GivenUp count how this host's fetches have ended.
	Fetched, Healed, GivenUp uint64
	// StreamedBytes is the size of the snapshots of queues that this host has sent through Raft.
	StreamedBytes uint64
	// Holds is the number of replicas for which this host has pinned a log now.
	Holds int
}

// Stats returns the present counts.
func (m *Manager) Stats() Stats {
	s := Stats{Fetched: m.fetched.Load(), Healed: m.healed.Load(), GivenUp: m.givenUp.Load(),
		StreamedBytes: m.outbound.SentBytes()}
	for _, state := range m.pins.All() {
		if state.Held {
			s.Holds++
		}
	}
	return s
}
