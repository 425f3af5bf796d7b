package swarm

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxSnapshots bounds the snapshots that a host holds for rounds.
	//
	// A host also keeps one snapshot for each scrub or comparison of a cold replica. Each snapshot lasts at most
	// snapshot_hold.
	maxSnapshots = 4
	// A round calls its replicas each keepEvery. A proof without a call for evictAfter gives way to a new proof, and
	// after abandonAfter the proof is dropped.
	keepEvery    = time.Second
	evictAfter   = 5 * time.Second
	abandonAfter = 30 * time.Second
)

var (
	errBusy    = fmt.Errorf("the host is busy with %d other checkpoints", maxSnapshots)
	errPassed  = errors.New("the replica is past the checkpoint: it was restarted or installed, or a later round began")
	errTooSlow = errors.New("the state was not read in time: " +
		"raise anti_entropy.read_bytes_per_second or anti_entropy.snapshot_hold")
)

// prover holds a host's proofs, at most one for each shard.
type prover struct {
	a    *Auditor
	open atomic.Int64 // snapshots, including those that are being closed

	mu     sync.Mutex
	proofs map[uint64]*proof
}

// admit begins the proof of a snapshot for a round; 0 stands for the first round that asks. It takes over the snapshot.
func (v *prover) admit(shard, index, round uint64, s Snapshot) *proof {
	v.mu.Lock()
	defer v.mu.Unlock()
	// A round can ask between a checkpoint's apply and its hook. Both then offer the same state.
	old := v.proofs[shard]
	if old != nil && old.index == index && (round == 0 || old.round == 0 || old.round == round) {
		old.round = max(old.round, round)
		_ = s.Close()
		return old
	}
	v.dropLocked(shard)
	room := v.makeRoomLocked()
	p := newProof(v.a, shard, index, round)
	v.proofs[shard] = p
	if !room || !v.a.tasks.enter() {
		_ = s.Close()
		p.refuse(errBusy)
		return p
	}
	v.open.Add(1)
	p.snapshot = s
	go func() {
		defer v.a.tasks.leave()
		defer v.open.Add(-1)
		p.run()
	}()
	return p
}

// makeRoomLocked says whether one more snapshot may be held. It may drop a proof that no round asks for.
func (v *prover) makeRoomLocked() bool {
	if v.open.Load() >= 2*maxSnapshots { // reads hang, so dropped snapshots stay open
		return false
	}
	held := 0
	var victim *proof
	for _, p := range v.proofs {
		if p.ctx.Err() != nil {
			continue
		}
		held++
		if (p.round == 0 || time.Since(p.asked) > evictAfter) && (victim == nil || p.asked.Before(victim.asked)) {
			victim = p
		}
	}
	if held >= maxSnapshots && victim != nil {
		victim.release(errBusy)
		held--
	}
	return held < maxSnapshots
}

// find returns the proof of a request's round, or nil.
func (v *prover) find(q *request) *proof {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.proofs[q.Shard]
	switch {
	case p == nil || p.index != q.Index || p.round != 0 && p.round != q.Round:
		return nil
	case p.round == 0 && p.ctx.Err() != nil && time.Since(p.asked) > keepEvery:
		v.dropLocked(q.Shard) // the refusal is old, and the state may still be there
		return nil
	}
	p.round, p.asked = q.Round, time.Now()
	return p
}

// obtain is find for a replica that has reached the round's index. If the replica still stands at that index, its live
// state serves as the checkpoint.
func (v *prover) obtain(q *request) (*proof, error) {
	if p := v.find(q); p != nil {
		return p, nil
	}
	s, index, err := v.a.host.Snapshot(q.Shard)
	if err != nil {
		if v.a.opts.Schema.IsDamage(err) {
			v.a.host.Damaged(q.Shard, err)
		}
		return nil, err
	}
	if index == q.Index {
		return v.admit(q.Shard, index, q.Round, s), nil
	}
	_ = s.Close()
	if p := v.find(q); p != nil { // the checkpoint's hook ran before the next entry was applied
		return p, nil
	}
	return nil, errPassed
}

// inRound says whether a round is using the shard's proof.
func (v *prover) inRound(shard uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.proofs[shard]
	return p != nil && p.round != 0 && time.Since(p.asked) < evictAfter
}

func (v *prover) drop(shard uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.dropLocked(shard)
}

func (v *prover) dropIf(f func(*proof) bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for shard, p := range v.proofs {
		if f(p) {
			v.dropLocked(shard)
		}
	}
}

func (v *prover) dropLocked(shard uint64) {
	if p := v.proofs[shard]; p != nil {
		p.release(errPassed)
		delete(v.proofs, shard)
	}
}

// holdContext ends when a snapshot that is taken now must be closed.
func (a *Auditor) holdContext(ctx context.Context, shard uint64) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, a.holdOf(shard), errTooSlow)
}
