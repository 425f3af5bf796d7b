package swarm

import (
	"bytes"
	"context"
	"math"
	"time"
)

const (
	// scrubSliceBytes is how much a scrub reads from one snapshot, so that a state of any size pins files briefly.
	scrubSliceBytes = 64 << 20
	// scrubRank lets every round read before a scrub does.
	scrubRank = math.MaxUint64
	// coldRank puts the comparisons of cold replicas between rounds and scrubs.
	coldRank = scrubRank - 1
	// scrubRetry is the pause after a scrub that failed.
	scrubRetry = time.Hour
)

// scrubber reads the host's replicas from the medium, one after the other. It needs no other host and no log entry.
//
// A scrub validates the pairs if no round has read them in half a scrub interval. A wrong checksum is reported as
// damage. An idle replica whose root has changed asks for a round.
type scrubber struct {
	*Auditor
	failed map[uint64]time.Time // by shard
}

func (s scrubber) runDue(ctx context.Context) {
	period := s.opts.ScrubInterval
	for shard, at := range s.failed {
		if time.Since(at) >= min(scrubRetry, period) {
			delete(s.failed, shard)
		}
	}
	for _, shard := range s.records.shards() {
		if s.isCold(shard) {
			continue
		}
		r, suspect := s.records.get(shard), s.host.Suspect(shard)
		due := suspect || elapsed(r.Since, period, shard) && elapsed(r.Scrubbed, period, shard)
		if !due || !s.failed[shard].IsZero() {
			continue
		}
		own, runs := s.host.Replica(shard)
		if !runs || own.Quarantined || s.prover.inRound(shard) {
			continue
		}
		err := s.scrub(ctx, shard, r)
		if ctx.Err() != nil {
			return
		}
		if now, runs := s.host.Replica(shard); runs && now.ID == own.ID {
			s.finish(shard, suspect, err)
		}
	}
}

// finish records a sound scrub only. The host forgets damage when it restarts, so the damage must be found again.
// A sound suspect asks for a round, because the removal of the damage changes its file.
func (s scrubber) finish(shard uint64, suspect bool, err error) {
	if err == nil {
		s.records.changeCold(shard, func(r *record) { r.Scrubbed, r.Wanted = time.Now(), r.Wanted || suspect })
	} else if s.failed[shard] = time.Now(); s.opts.Schema.IsDamage(err) {
		s.host.Damaged(shard, err)
	}
	s.opts.OnScrub(shard, err)
}

// scrub checks the blocks, and then the pairs unless a round has read them lately. A bad pair that a round has judged
// is left alone. A change that no checksum shows is left to a round.
func (s scrubber) scrub(ctx context.Context, shard uint64, r record) error {
	err := s.pacer.run(ctx, scrubRank, func(pace Pace) error { return s.host.CheckMedium(shard, pace) })
	if err != nil || r.Flawed || !elapsed(r.Compared, s.opts.ScrubInterval/2, shard) {
		return err
	}
	v := &verifier{verify: s.opts.Schema.VerifyPair}
	var index uint64
	for from := []byte{}; from != nil; {
		if from, index, err = s.readSlice(ctx, shard, from, v); err != nil {
			return err
		}
	}
	if v.first != nil && s.opts.Schema.IsDamage(v.first) {
		return v.first
	}
	if v.first != nil || index == r.Index && r.Root != "" && v.finding().Root != r.Root {
		s.records.change(shard, func(r *record) { r.Wanted = true })
	}
	return v.first
}

// readSlice verifies pairs of a new snapshot, whose index it returns. next is nil at the end of the state.
func (s scrubber) readSlice(
	ctx context.Context, shard uint64, from []byte, v *verifier,
) (next []byte, index uint64, err error) {
	ctx, cancel := s.holdContext(ctx, shard)
	defer cancel()
	snapshot, index, err := s.host.Snapshot(shard)
	if err != nil {
		return nil, 0, err
	}
	defer func() { _ = snapshot.Close() }()
	size := 0
	err = s.pacer.run(ctx, scrubRank, func(pace Pace) error {
		return scanUntil(snapshot, from, func(key, value []byte) error {
			if size >= scrubSliceBytes {
				next = bytes.Clone(key)
				return errEnough
			}
			v.add(key, value)
			size += len(key) + len(value)
			return pace(len(key) + len(value))
		})
	})
	return next, index, err
}
