package swarm

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/internal/waitlock"
)

// proof is one replica's state at one checkpoint, and what reading that state has shown.
type proof struct {
	a            *Auditor
	shard, index uint64
	// ctx ends when the snapshot must be closed. The findings outlive it.
	ctx     context.Context
	release context.CancelCauseFunc
	read    atomic.Uint64
	told    atomic.Bool // the round has been given the digest

	// The prover's mu guards round and asked.
	round uint64
	asked time.Time

	snapshotMu waitlock.RWMutex // held for writing by the close
	snapshot   Snapshot

	digest, inspection stage
	tree               tree      // valid once the digest is done
	inspect            chan bool // asks for the inspection, and says whether it includes the invariants
}

// stage is one pass over the state. Its finding is valid once done is closed.
type stage struct {
	done chan struct{}
	finding
}

// finding is the result of a stage. Part of the format.
type finding struct {
	Root      string `json:"root,omitempty"`
	Keys      uint64 `json:"keys,omitempty"`
	SizeBytes uint64 `json:"size_bytes,omitempty"`
	// Fault is a wrong checksum or a bad record, and Broken a broken invariant.
	Fault  string `json:"fault,omitempty"`
	Broken string `json:"broken,omitempty"`
	// Skipped says why the stage did not end. It proves nothing about the state.
	Skipped string `json:"skipped,omitempty"`
	// Missed says that the replica has no snapshot of this checkpoint, and may have one of the next.
	Missed bool `json:"missed,omitempty"`
}

func skipped(why error) finding {
	return finding{Skipped: clip(why.Error()), Missed: errors.Is(why, errPassed) || errors.Is(why, errBusy)}
}

func (s *stage) end(f finding) {
	s.finding = f
	close(s.done)
}

func newProof(a *Auditor, shard, index, round uint64) *proof {
	p := &proof{a: a, shard: shard, index: index, round: round, asked: time.Now(), inspect: make(chan bool, 1)}
	p.digest.done, p.inspection.done = make(chan struct{}), make(chan struct{})
	p.ctx, p.release = context.WithCancelCause(a.tasks.ctx)
	return p
}

// refuse stands in for run if the proof has no snapshot.
func (p *proof) refuse(why error) {
	p.release(why)
	p.digest.end(p.a.failure(why))
	p.inspection.end(p.a.failure(why))
}

// run reads the snapshot as far as the round asks, and closes the snapshot when the proof is released.
func (p *proof) run() {
	hold := p.a.holdOf(p.shard)
	defer time.AfterFunc(hold, func() { p.release(errTooSlow) }).Stop()
	// The inspection leaves the last tenth of the snapshot's life to the diff.
	inspecting, cancel := context.WithTimeoutCause(p.ctx, hold/10*9, errTooSlow)
	defer cancel()
	own, _ := p.a.host.Replica(p.shard)
	p.digest.end(p.takeDigest(own.SizeBytes))
	select {
	case invariants := <-p.inspect:
		p.inspection.end(p.takeInspection(inspecting, own.SizeBytes, invariants))
	case <-p.ctx.Done():
		p.inspection.end(p.a.failure(context.Cause(p.ctx)))
	}
	<-p.ctx.Done()
	p.snapshotMu.Lock()
	defer p.snapshotMu.Unlock()
	_ = p.snapshot.Close()
}

// paced runs a read of the snapshot, unless the proof was released. A small state goes before a large state.
func (p *proof) paced(ctx context.Context, sizeBytes uint64, read func(Pace) error) error {
	select {
	case p.a.repairing <- struct{}{}:
		<-p.a.repairing
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	p.snapshotMu.RLock()
	defer p.snapshotMu.RUnlock()
	if p.ctx.Err() != nil {
		return context.Cause(p.ctx)
	}
	return p.a.pacer.run(ctx, sizeBytes, func(pace Pace) error {
		return read(func(bytes int) error {
			p.read.Add(uint64(bytes))
			return pace(bytes)
		})
	})
}

// failure turns the error of a read into a finding. Only a wrong checksum counts against the replica.
func (a *Auditor) failure(err error) finding {
	if a.opts.Schema.IsDamage(err) {
		return finding{Fault: clip("the disk is damaged: " + err.Error())}
	}
	return skipped(err)
}

func (p *proof) takeDigest(sizeBytes uint64) finding {
	v := verifier{verify: p.a.opts.Schema.VerifyPair, Digester: Digester{OnBucket: p.tree.add}}
	err := p.paced(p.ctx, sizeBytes, func(pace Pace) error { return v.scan(p.snapshot, pace) })
	if err != nil {
		return p.a.failure(err)
	}
	return v.finding()
}

func (p *proof) takeInspection(ctx context.Context, sizeBytes uint64, invariants bool) (f finding) {
	err := p.paced(ctx, sizeBytes, func(pace Pace) (err error) {
		if invariants {
			if f.Broken, err = p.snapshot.CheckInvariants(pace); err != nil {
				return err
			}
		}
		return p.a.host.CheckMedium(p.shard, pace)
	})
	broken := clip(f.Broken)
	if err != nil {
		f = p.a.failure(err)
	} else {
		p.a.records.change(p.shard, func(r *record) { r.Scrubbed = time.Now() })
	}
	f.Broken = broken
	return f
}

// verifier digests pairs and checks each of them. It reads on after a bad pair, so that the pair shows in a diff.
type verifier struct {
	Digester
	verify func(key, value []byte) error
	bad    int
	first  error
}

func (v *verifier) add(key, value []byte) {
	err := checkPair(key, value)
	if err == nil {
		v.Add(key, value)
		err = v.verify(key, value)
	}
	if err != nil {
		if v.bad++; v.first == nil {
			v.first = err
		}
	}
}

func (v *verifier) scan(s Snapshot, pace Pace) error {
	return s.Scan(nil, func(key, value []byte) error {
		v.add(key, value)
		return pace(len(key) + len(value))
	})
}

func (v *verifier) finding() finding {
	sum := v.Sum()
	f := finding{Root: hex.EncodeToString(sum.Root[:]), Keys: sum.Keys, SizeBytes: sum.Bytes}
	if v.first != nil {
		f.Fault = clip(fmt.Sprintf("%d bad record(s), first %v", v.bad, v.first))
	}
	return f
}

// clip bounds a reason.
func clip(text string) string { return fmt.Sprintf("%.500s", text) }
