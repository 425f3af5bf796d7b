package partition

import (
	"context"
	"time"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
)

// raft is what a partition needs of the host for one shard; hostRaft implements it over host.RaftHost.
type raft interface {
	Propose(ctx context.Context, cmd []byte) (queue.Result, error)
	// ProposeAsync is a proposeFunc.
	ProposeAsync(cmd []byte, timeout time.Duration, done func(res queue.Result, copies int, err error))
	// InSync counts the full replicas that are in sync, this host's included.
	InSync() int
	// AwaitInSync is InSync after the first second of a new shard, or as soon as there are two.
	AwaitInSync(ctx context.Context) int
	// LowSpace names a host of the shard whose disk is nearly full, 0: none.
	LowSpace() uint64
	// LowMemory names a host of the shard that is near its memory limit, 0: none.
	LowMemory() uint64
	ReadIndex(ctx context.Context) error
	// Leader names the replica and host that lead now, as far as this host knows.
	Leader() (replica queue.ReplicaID, host uint64, term uint64, ok bool)
	Stamp() queue.Stamp
	// Time is zero while the host's clock is refused.
	Time() host.ShardTime
	// Wall is the host's clock, or 0 while that is refused or not compared. Schedules go by it, because a stamp can
	// be ahead.
	Wall() queue.Stamp
	// AwaitWall is Wall after the first comparison of clocks, for which it waits briefly.
	AwaitWall() queue.Stamp
	HandOver(ctx context.Context, to queue.ReplicaID) error
	// Voter returns the last entry and the applied index that a full replica's host has reported of it last; false if
	// it has not started, has no vote, or was not reported.
	Voter(to queue.ReplicaID) (last, applied queue.Index, ok bool)
	// SetStarved tells the leader whether the homes here get no lease, and Starved is what another replica has told.
	SetStarved(starved bool)
	Starved(r Replica) bool
	// Lags says whether another full replica is quarantined or behind the soft gap.
	Lags(r Replica) bool
}

// hostRaft is one shard of the Raft host. It proposes and confirms nothing once its fence is closed.
type hostRaft struct {
	h     *host.RaftHost
	shard uint64
	level *quorumLevel
	fence *fence
	loss  *quorumLoss
}

func (r hostRaft) Propose(ctx context.Context, cmd []byte) (queue.Result, error) {
	if r.fence.isClosed() {
		return queue.Result{}, r.fence.refusal()
	}
	if _, err := r.h.Stamp(r.shard); err != nil {
		return queue.Result{}, err
	}
	boot := r.h.Clock().Boot
	number := r.level.began(boot())
	res, err := r.h.Propose(ctx, r.shard, cmd)
	r.level.ended(number, res.Index, len(cmd), boot())
	if err == nil && r.fence.isClosed() {
		return queue.Result{}, doubted()
	}
	return res, err
}

func (r hostRaft) ProposeAsync(cmd []byte, timeout time.Duration, done func(queue.Result, int, error)) {
	if r.fence.isClosed() { // Partition.publish looks at the fence again after the commit.
		go func() { done(queue.Result{}, 0, r.fence.refusal()) }()
		return
	}
	boot := r.h.Clock().Boot
	number, size, untilLost := r.level.began(boot()), len(cmd), r.loss.next()
	p, err := r.h.ProposeAsync(r.shard, cmd, timeout)
	go func() {
		if err != nil {
			r.level.ended(number, 0, 0, boot())
			done(queue.Result{}, 0, err)
			return
		}
		res, err := p.Wait(untilLost) // The proposal has its own deadline.
		r.level.ended(number, res.Index, size, boot())
		copies := 0
		if err == nil {
			copies = r.awaitCopies(res.Index, timeout)
		}
		done(res, copies, err)
	}()
}

// lapsed is a context that has ended.
var lapsed = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// awaitCopies makes no timer if the second copy is there, as it nearly always is.
func (r hostRaft) awaitCopies(index queue.Index, timeout time.Duration) int {
	if copies := r.h.AwaitCopies(lapsed, r.shard, index); copies >= 2 {
		return copies
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return r.h.AwaitCopies(ctx, r.shard, index)
}

func (r hostRaft) HandOver(ctx context.Context, to queue.ReplicaID) error {
	return r.h.HandOver(ctx, r.shard, to)
}

func (r hostRaft) Voter(to queue.ReplicaID) (last, applied queue.Index, ok bool) {
	p, _ := r.h.Catalog().Placement(r.shard)
	c, ok := p.Replica(to)
	if !ok || !c.Votes() || c.Birth == catalog.BirthWitness || c.State != catalog.ReplicaStarted || r.h.Catalog().Leaves(r.shard, to) {
		return 0, 0, false
	}
	report, ok := r.h.Peers().Reported(c.HostID, r.shard)
	return queue.Index(report.LastIndex), queue.Index(report.Applied), ok && report.Replica == uint64(to)
}

func (r hostRaft) SetStarved(starved bool) { r.h.SetStarved(r.shard, starved) }

func (r hostRaft) Starved(f Replica) bool {
	report, _ := r.h.Peers().Reported(f.Host, r.shard)
	return report.Starved
}

// reportsAge is how old what a host has told of its log may be: the interval of the reports, and their way.
const reportsAge = 400 * time.Millisecond

func (r hostRaft) Lags(f Replica) bool {
	if r.h.Standing(r.shard, f.Replica).Quarantined {
		return true
	}
	if r.h.Catalog().Standby(f.Host) {
		return false // A standby is always somewhat behind, and has its own metric and check.
	}
	report, ok := r.h.Peers().Reported(f.Host, r.shard)
	return ok && report.Replica == uint64(f.Replica) &&
		r.level.behind(queue.Index(report.LastIndex), reportsAge, r.h.Clock().Boot())
}

func (r hostRaft) InSync() int { return r.h.InSync(r.shard) }

// AwaitInSync implements raft.
func (r hostRaft) AwaitInSync(ctx context.Context) int { return r.h.AwaitInSync(ctx, r.shard) }

func (r hostRaft) LowSpace() uint64 { return r.h.LowSpace(r.shard) }

func (r hostRaft) LowMemory() uint64 { return r.h.LowMemory(r.shard) }

func (r hostRaft) ReadIndex(ctx context.Context) error {
	if _, err := r.h.Stamp(r.shard); err != nil || r.fence.isClosed() {
		return r.fence.or(err)
	}
	return r.fence.or(r.h.ReadIndex(ctx, r.shard))
}

func (r hostRaft) Leader() (queue.ReplicaID, uint64, uint64, bool) { return r.h.Leader(r.shard) }

func (r hostRaft) Wall() queue.Stamp {
	wall, err := r.h.Clock().Compared()
	if err != nil {
		return 0
	}
	return wall
}

func (r hostRaft) AwaitWall() queue.Stamp {
	wall, _ := r.h.Clock().AwaitCompared() // 0 with an error
	return wall
}

func (r hostRaft) Time() host.ShardTime {
	t, _ := r.h.Time(r.shard)
	return t
}

// Stamp is 0 while this host's clock is refused; Propose and ReadIndex then fail with CLOCK_SKEW, and a stamp of 0 moves
// no shard's clock.
func (r hostRaft) Stamp() queue.Stamp {
	s, err := r.h.Stamp(r.shard)
	if err != nil {
		return 0
	}
	return s
}
