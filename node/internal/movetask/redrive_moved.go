package movetask

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/tierq/tierq/node/internal/refusal"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// parcel is the letters of one step for one partition of their source. The publish is atomic, so no letter passes an
// earlier one of its key.
type parcel struct {
	letters []letter
	publish queue.Publish
	err     error
}

func upTo(letters []letter, end uint64) []letter {
	return slices.DeleteFunc(letters, func(l letter) bool { return l.GetAddress() > end })
}

// returnMoved takes one step in the dead-letter queue: it publishes letters for the group, and removes those that are
// stored. It returns the next address or 0.
func (r *redrive) returnMoved(ctx context.Context, most int) (next uint64, _ error) {
	if r.dead.ID == 0 {
		return 0, code.New(code.UnknownQueue, "the dead-letter queue %s was deleted", r.moved.DeadLetterQueue)
	}
	if err := r.Member.Held(r.dead); err != nil {
		return 0, err
	}
	letters, next, err := r.moved.page(ctx, place{r.at.Part - uint32(len(r.moved.Ends)), r.at.From}, most, true)
	if err != nil {
		return 0, err
	}
	letters = upTo(letters, r.end(r.at.Part))
	parcels, tooLarge := r.pack(letters)
	stored, failed := r.send(ctx, parcels)
	if len(stored) > 0 {
		if err := r.Member.MayLeave(ctx, r.dead); err != nil {
			r.doubt = true
			return 0, err
		}
	}
	removed, err := remove(ctx, r.Carry, r.dead, stored)
	r.at.Redriven += removed
	switch {
	case err != nil:
		r.recount, r.doubt = true, true
		return 0, err
	case failed != nil && refusal.Of(failed).Effect != code.EffectNone:
		r.doubt = true
		return 0, failed
	case code.Is(failed, code.QueueFull, code.BatchTooLarge):
		r.window = max(len(letters)/2, 1)
		return 0, failed
	case failed != nil:
		return 0, failed
	}
	if r.at.Skipped += tooLarge; len(letters) > 0 {
		r.window, r.doubt = min(2*len(letters), r.widest()), false
	}
	return next, nil
}

// pack sorts letters by the partition of their source, and counts those that the source cannot take any more.
func (r *redrive) pack(letters []letter) (parcels map[uint32]*parcel, tooLarge uint64) {
	parcels = map[uint32]*parcel{}
	for _, l := range letters {
		m, partition := l.returned(r.dead.Name, r.source)
		if o := &r.source.Options; len(m.Body) > int(o.MaxBodyBytes) || uint64(m.Bytes()) > o.MaxBytes {
			tooLarge++
			continue
		}
		p := parcels[partition]
		if p == nil {
			p = &parcel{publish: queue.Publish{Only: r.moved.Group, Atomic: true}}
			parcels[partition] = p
		}
		p.letters, p.publish.Messages = append(p.letters, l), append(p.publish.Messages, m)
	}
	return parcels, tooLarge
}

// send publishes parcels side by side. It returns the letters that are stored, and the gravest error.
func (r *redrive) send(ctx context.Context, parcels map[uint32]*parcel) (stored []letter, failed error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout*3/4) // A silent partition must leave time for the removal.
	defer cancel()
	var publishes sync.WaitGroup
	for partition, p := range parcels {
		publishes.Go(func() { p.err = r.publish(ctx, partition, p.publish) })
	}
	publishes.Wait()
	for _, p := range parcels {
		switch {
		case p.err == nil:
			stored = append(stored, p.letters...)
		case failed == nil || refusal.Of(p.err).Effect != code.EffectNone:
			failed = p.err
		}
	}
	slices.SortFunc(stored, func(a, b letter) int { return cmp.Compare(a.GetAddress(), b.GetAddress()) })
	return stored, failed
}

func (r *redrive) publish(ctx context.Context, partition uint32, p queue.Publish) error {
	res, err := r.Carry(ctx, r.source.Shards[partition], &queue.Enqueue{Stamp: 1, Publishes: []queue.Publish{p}})
	if err != nil {
		return err
	}
	c := res.Publishes[0].Code
	for _, m := range res.Publishes[0].Messages {
		if m.Code != code.OK {
			c = m.Code
		}
	}
	switch c {
	case code.OK:
		return nil
	case code.UnknownGroup:
		return code.New(c, "partition %d of queue %s has no group %s: create the group, and redrive again",
			partition, r.source.Name, p.Only)
	case code.QueueFull:
		return code.New(c, "partition %d of queue %s is full: consume from it, or raise its limits",
			partition, r.source.Name)
	}
	return &code.Error{Code: c, Effect: code.EffectNone}
}
