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

// When a host's process ends, killed or not, its operating system closes its connections and refuses new ones, so the others can know at once
// what the silence of an election timeout would tell them later (DESIGN.md#crash-detection). A host that has lost its connections from another one asks
// both of that one's ports. If both refuse, the host counts as silent; and the shards that it led get a new leader without waiting, if
// hosts with a quorum of a shard's replicas have lost it too. An unreachable machine, or one that is cut off, refuses nothing: there the
// election timeout decides, as ever.

const (
	// probeTries is how often the ports of a lost host are asked, endedPause the pause between: a process that is killed closes its connections and
	// its listeners one after the other, and other hosts notice it at their own time.
	probeTries = 12
	probePause = 25 * time.Millisecond
	// probeTimeout bounds one attempt to connect, and one question to another host.
	probeTimeout = 200 * time.Millisecond
	// probeInterval is how long after one look at a lost host the next may begin: connections that come and go cost no more.
	probeInterval = time.Second

	// firstAttempt is when the first candidate of a shard begins its election, so that it has applied what is committed, or the engine would not
	// let it. The next one follows after hastenStep, with as much again at random divided by hastenSpread, and so on, in hastenRounds rounds, until a
	// leader is known.
	firstAttempt   = 10 * time.Millisecond
	attemptGap     = 100 * time.Millisecond
	jitterDivisor  = 2
	electionRounds = 3
	// electionsAtOnce is how many elections begin within hastenFirst.
	electionsAtOnce = 32
)

// CrashDetector looks after hosts whose connections have ended, and begins the elections that need not wait for a timeout:
// those of the shards that such a host led, and the first one of a new shard (newborn.go).
type CrashDetector struct {
	*env.Env
	engine    *engine.Engine
	roster    *fleetview.Roster
	standings *quarantine.Table
	tracker   *tracker.Tracker
	onEnded   func(hostID uint64)

	lostHosts chan uint64 // hosts whose last connection has ended

	probes    atomic.Uint64 // that are over
	crashes   atomic.Uint64 // hosts that were found to have ended
	elections atomic.Uint64 // elections that were begun for it

	probeInterval time.Duration // endedAgain
	conns         Connections
	refuses       func(ctx context.Context, address string) bool
}

// Connections is what the peer API knows of connections.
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

// OnConnectionLost makes a host be looked at. It does not block: one too many is left to the election timeout.
func (d *CrashDetector) OnConnectionLost(hostID uint64) {
	select {
	case d.lostHosts <- hostID:
	default:
	}
}

// Run looks at hosts that are lost until ctx ends: at each one at a time, and not again within e.again.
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

// probe asks a lost host's ports, and the other hosts, until nothing more is to be done or hoped for.
func (d *CrashDetector) probe(ctx context.Context, hostID uint64) {
	var agree map[uint64]bool // the hosts that have lost it too; nil: it has not ended, as far as is known
	var begun map[uint64]bool // shards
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

// noteCrash says that a host has ended, to the log and to who waits for it.
func (d *CrashDetector) noteCrash(hostID uint64) {
	d.crashes.Add(1)
	d.Log.Info("host has ended: its ports refuse connections", zap.Uint64("peer", hostID))
	d.tracker.OnDisconnect(hostID)
	if d.onEnded != nil {
		d.onEnded(hostID)
	}
}

// refusesAll says whether both ports of a host refuse connections.
func (d *CrashDetector) refusesAll(ctx context.Context, hostID uint64) bool {
	raft, peer, ok := d.roster.Book().Addresses(hostID)
	return ok && d.refuses(ctx, raft) && d.refuses(ctx, peer)
}

// refusesConnections says whether the operating system at an address is there, and nothing listens. That nothing answers is not a refusal.
func refusesConnections(ctx context.Context, address string) bool {
	d := net.Dialer{Timeout: probeTimeout}
	c, err := network.DialWith(ctx, &d, address)
	if err == nil {
		_ = c.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// others are the hosts of the fleet but this one and another.
func (d *CrashDetector) others(but uint64) []uint64 {
	return slices.DeleteFunc(d.roster.Others(), func(id uint64) bool { return id == but })
}

// ask asks the hosts that do not agree yet, all at once.
func (d *CrashDetector) ask(ctx context.Context, hostID uint64, agree map[uint64]bool) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	asked := slices.DeleteFunc(d.others(hostID), func(other uint64) bool { return agree[other] || !d.conns.Answers(other) })
	var mu sync.Mutex // of agree, from here on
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

// candidates lists the shards that a host led, that this one may lead, and that have a quorum without it among the hosts that agree; those in
// begun are left out, and the others added to it.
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
		s := candidate{shard: run.Shard, run: run, oldLeader: leader, term: term, standings: d.standings.Of(run.Shard)}
		if s.setRank(p, agree) {
			begun[run.Shard] = true
			out = append(out, s)
		}
	}
	slices.SortFunc(out, func(a, b candidate) int { return cmp.Compare(a.shard, b.shard) })
	return out
}

// elect begins elections of shards whose leader has ended, until each has a leader.
func (d *CrashDetector) elect(ctx context.Context, hostID uint64, shards []candidate) {
	began := time.Now()
	for _, try := range planElections(shards, rand.Float64) {
		task.Pause(ctx, try.at-time.Since(began))
		if ctx.Err() != nil {
			return
		}
		leader, term := d.engine.OwnLeader(try.shard)
		if leader != 0 && (leader != try.oldLeader || term != try.term) {
			continue // it has another one
		}
		d.elections.Add(1)
		campaign(d.engine, try.candidate, term)
	}
}
