package movetask

import (
	"context"
	"slices"
	"sync"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// parcel is the letters of one step for one partition of their source. The publish is atomic, so no letter passes an
// earlier one of its key.
type parcel struct {
	letters []letter
	publish queue.Publish
	ids     []string // of the stored messages
	err     error
}

func upTo(letters []letter, end uint64) []letter {
	return slices.DeleteFunc(letters, func(l letter) bool { return l.GetAddress() > end })
}

// returnMoved takes one step in the dead-letter queue. It returns the next address or 0.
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
	tooLarge, err := r.returnLetters(ctx, r.own(letters))
	r.at.Skipped += tooLarge
	return next, err
}

// returnLetters publishes letters for the group, and removes those that are stored.
func (r *redrive) returnLetters(ctx context.Context, letters []letter) (tooLarge uint64, _ error) {
	parcels, tooLarge := r.pack(letters)
	stored, failed := r.send(ctx, parcels)
	if len(stored) > 0 {
		if err := r.Member.MayLeave(ctx, r.dead); err != nil {
			r.doubt = true
			return 0, err
		}
	}
	removed, err := remove(ctx, r.Carry, r.dead, stored, newIDs(parcels))
	r.at.Redriven += removed
	switch {
	case err != nil:
		r.recount, r.doubt = true, true
		return 0, err
	case failed != nil && apierror.Of(failed).Effect != code.EffectNone:
		r.doubt = true
		return 0, failed
	case code.Is(failed, code.QueueFull, code.BatchTooLarge):
		r.window = max(len(letters)/2, 1)
		return 0, failed
	case failed != nil:
		return 0, failed
	}
	if len(letters) > 0 {
		r.window, r.doubt = min(2*len(letters), r.widest()), false
	}
	return tooLarge, nil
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
		publishes.Go(func() { p.ids, p.err = r.publish(ctx, partition, p.publish) })
	}
	publishes.Wait()
	for _, p := range parcels {
		switch {
		case p.err == nil:
			stored = append(stored, p.letters...)
		case failed == nil || apierror.Of(p.err).Effect != code.EffectNone:
			failed = p.err
		}
	}
	return stored, failed
}

func (r *redrive) publish(ctx context.Context, partition uint32, p queue.Publish) (ids []string, err error) {
	if p.Whole = r.returnsWhole(); !p.Whole {
		p.Messages, err = r.withoutTimes(p.Messages, r.source)
	}
	if err == nil {
		ids, err = r.carryTo(ctx, r.source, partition, p)
	}
	return ids, err
}

// newIDs returns the ids that the letters of some parcels have got, by their places in the dead-letter queue.
func newIDs(parcels map[uint32]*parcel) map[place]string {
	ids := map[place]string{}
	for _, p := range parcels {
		for i, id := range p.ids {
			ids[p.letters[i].place()] = id
		}
	}
	return ids
}
