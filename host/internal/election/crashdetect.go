package election

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/internal/network"
)

// When a host's process ends, its operating system closes its connections and refuses new ones. The other hosts can
// therefore know of the crash at once, without an election timeout. A host that has lost all connections from another
// host dials both of that host's ports. If both refuse, the other host counts as crashed. The shards that it led then
// elect a new leader at once, provided that hosts with a quorum of the shard's replicas have lost it too.
//
// A machine that is unreachable or cut off refuses nothing, and is left to the election timeout.

const (
	// probeTries is how often the ports of a lost host are dialled, and probePause is the pause between two tries.
	// Several tries are needed, because a killed process closes its connections and listeners one after the other, and
	// the other hosts notice that at different times.
	probeTries = 12
	probePause = 25 * time.Millisecond
	// probeTimeout bounds one attempt to connect, and one question to another host.
	probeTimeout = 200 * time.Millisecond
	// probeInterval is the least time between two probes of the same host. It bounds the cost of a flapping connection.
	probeInterval = time.Second

	// firstAttempt is how long a shard's first candidate waits before it campaigns. The candidate needs that time to
	// apply the committed entries, or dragonboat would not let it campaign. Each further candidate follows attemptGap
	// later, plus a random part of attemptGap / jitterDivisor. All candidates get electionRounds turns, until a leader
	// is known.
	firstAttempt   = 10 * time.Millisecond
	attemptGap     = 100 * time.Millisecond
	jitterDivisor  = 2
	electionRounds = 3
	// electionsAtOnce is how many shards begin their election within firstAttempt.
	electionsAtOnce = 32
)

// CrashDetector finds out that another host's process has ended, and starts the elections of the shards that the host
// led.
type CrashDetector struct {
	*env.Env
	engine    *engine.Engine
	roster    *fleetview.Roster
	standings *quarantine.Table
	tracker   *tracker.Tracker
	onEnded   func(hostID uint64)

	lostHosts chan uint64 // hosts whose last connection has ended

	probes    atomic.Uint64 // the number of finished probes
	crashes   atomic.Uint64 // the number of hosts that were found crashed
	elections atomic.Uint64 // the number of elections that were started for their shards

	probeInterval time.Duration // equals the constant probeInterval, except in tests
	conns         Connections
	refuses       func(ctx context.Context, address string) bool
}

// Connections is what the peer API knows of the connections between hosts; see peer.Peers.
type Connections interface {
	Lost(hostID uint64) bool
	Ended(hostID uint64) bool
	Answers(hostID uint64) bool
	AskLost(ctx context.Context, hostID, lost uint64) bool
}

// NewCrashDetector returns a detector that does nothing before Run.
func NewCrashDetector(e *env.Env, o Options) *CrashDetector {
	return &CrashDetector{
		Env: e, engine: o.Engine, roster: o.Roster, standings: o.Standings, tracker: o.Tracker, conns: o.Peers,
		onEnded: o.OnEnded, lostHosts: make(chan uint64, 64), probeInterval: probeInterval, refuses: refusesConnections,
	}
}

// Counts returns how many hosts were found crashed, and how many elections were started for their shards.
func (d *CrashDetector) Counts() (crashes, elections uint64) {
	return d.crashes.Load(), d.elections.Load()
}

// OnConnectionLost queues a probe of a host whose last connection has ended. It does not block. If the queue is full,
// the host is left to the election timeout.
func (d *CrashDetector) OnConnectionLost(hostID uint64) {
	select {
	case d.lostHosts <- hostID:
	default:
	}
}

// Run probes lost hosts until ctx ends. Each host has one probe at a time, and at most one in probeInterval.
func (d *CrashDetector) Run(ctx context.Context) {
	var looks sync.WaitGroup
	defer looks.Wait()
	next := map[uint64]time.Time{}
	done := make(chan uint64)
	busy := map[uint64]bool{}
	for {
		select {
		case <-ctx.Done():
			return
		case hostID := <-done:
			delete(busy, hostID)
		case hostID := <-d.lostHosts:
			if busy[hostID] || time.Now().Before(next[hostID]) {
				continue
			}
			busy[hostID], next[hostID] = true, time.Now().Add(d.probeInterval)
			looks.Go(func() {
				d.probe(ctx, hostID)
				d.probes.Add(1)
				select {
				case done <- hostID:
				case <-ctx.Done():
				}
			})
		}
	}
}

// probe dials a lost host's ports until they refuse. It then asks the other hosts whether they have lost that host too,
// and starts the elections of each shard as soon as a quorum agrees.
func (d *CrashDetector) probe(ctx context.Context, hostID uint64) {
	var agree map[uint64]bool // the hosts that have lost it too; nil until the host is found crashed
	var begun map[uint64]bool // the shards whose elections have been started
	var elections sync.WaitGroup
	defer elections.Wait()
	for range probeTries {
		if !d.conns.Lost(hostID) {
			return
		}
		if agree == nil && d.refusesAll(ctx, hostID) {
			if !d.conns.Ended(hostID) {
				return
			}
			d.noteCrash(hostID)
			agree, begun = map[uint64]bool{d.HostID: true}, map[uint64]bool{}
		}
		if agree != nil {
			d.ask(ctx, hostID, agree)
			shards := d.candidates(hostID, agree, begun)
			elections.Go(func() { d.elect(ctx, hostID, shards) })
			if len(agree) == len(d.others(hostID))+1 {
				return
			}
		}
		task.Pause(ctx, probePause)
	}
}

// noteCrash logs a crash, puts the host's replicas out of sync, and calls OnEnded.
func (d *CrashDetector) noteCrash(hostID uint64) {
	d.crashes.Add(1)
	d.Log.Info("host has ended: its ports refuse connections", zap.Uint64("peer", hostID))
	d.tracker.OnDisconnect(hostID)
	if d.onEnded != nil {
		d.onEnded(hostID)
	}
}

// refusesAll reports whether both ports of a host refuse connections.
//
// A firewall that responds with TCP resets makes a live host look crashed. A machine that is switched off or
// unreachable refuses nothing, so this check does not detect its loss. The other hosts notice such a loss after 1 s of
// silence, or after 500 ms if their connections to the machine broke.
func (d *CrashDetector) refusesAll(ctx context.Context, hostID uint64) bool {
	raft, peer, ok := d.roster.Book().Addresses(hostID)
	return ok && d.refuses(ctx, raft) && d.refuses(ctx, peer)
}

// refusesConnections reports whether the machine at an address is up, and nothing listens at the port. A timeout is not
// a refusal.
func refusesConnections(ctx context.Context, address string) bool {
	d := net.Dialer{Timeout: probeTimeout}
	c, err := network.DialWith(ctx, &d, address)
	if err == nil {
		_ = c.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// others returns the hosts of the fleet, without this host and the given one.
func (d *CrashDetector) others(but uint64) []uint64 {
	return slices.DeleteFunc(d.roster.Others(), func(id uint64) bool { return id == but })
}

// ask asks the other hosts, in parallel, whether they have lost a host too, and adds each host that says yes to the set
// agree.
func (d *CrashDetector) ask(ctx context.Context, hostID uint64, agree map[uint64]bool) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	asked := slices.DeleteFunc(d.others(hostID), func(other uint64) bool {
		return agree[other] || !d.conns.Answers(other)
	})
	var mu sync.Mutex // guards agree from here on
	var calls sync.WaitGroup
	for _, other := range asked {
		calls.Go(func() {
			if d.conns.AskLost(ctx, other, hostID) {
				mu.Lock()
				agree[other] = true
				mu.Unlock()
			}
		})
	}
	calls.Wait()
}

// candidates returns the shards that a crashed host led, if this host's replica may lead them and the hosts that have
// noticed the crash (the set agree) hold a quorum. The set begun has the shards whose elections were already started.
// Those are skipped, and the returned shards are added to the set.
func (d *CrashDetector) candidates(hostID uint64, agree, begun map[uint64]bool) []candidate {
	var out []candidate
	for run := range d.engine.Replicas() {
		if run.Witness || begun[run.Shard] {
			continue
		}
		leader, term := d.engine.OwnLeader(run.Shard)
		p, ok := d.roster.Placement(run.Shard)
		if r, led := p.Replica(leader); !ok || !led || r.HostID != hostID {
			continue
		}
		s := candidate{
			shard: run.Shard, run: run, oldLeader: leader, term: term, standings: d.standings.Of(run.Shard),
			standby: d.roster.Catalog().Standby,
		}
		if s.setRank(p, agree) {
			begun[run.Shard] = true
			out = append(out, s)
		}
	}
	slices.SortFunc(out, func(a, b candidate) int { return cmp.Compare(a.shard, b.shard) })
	return out
}

// elect lets this host's replicas campaign at their planned times, until each shard has a new leader.
func (d *CrashDetector) elect(ctx context.Context, hostID uint64, shards []candidate) {
	began := time.Now()
	for _, try := range planElections(shards, rand.Float64) {
		task.Pause(ctx, try.at-time.Since(began))
		if ctx.Err() != nil {
			return
		}
		leader, term := d.engine.OwnLeader(try.shard)
		if leader != 0 && (leader != try.oldLeader || term != try.term) {
			continue // The shard has a new leader.
		}
		d.elections.Add(1)
		campaign(d.engine, try.candidate, term)
	}
}
