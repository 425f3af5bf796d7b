package movetask

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// parkedPatience is how long a redrive waits for parked letters before it skips them. It outlasts an outbox's pause.
const parkedPatience = 7 * time.Second

// passEnd is behind every letter.
var passEnd = place{math.MaxUint32, math.MaxUint64}

// ordered is the state of a redrive whose letters are on their way to the dead-letter queue, or with key order lie in
// two places. Every letter returns under a new address, beyond the redrive's ends. A new driver therefore needs no
// stored place.
type ordered struct {
	keyOrder
	read     []uint64 // by partition of the dead-letter queue: the last address that was read
	begun    bool
	tooLarge uint64
	// returned is when the redrive last got on.
	returned time.Time
}

// mayNeedOrder says whether a redrive begins as an ordered one.
func (r *redrive) mayNeedOrder() bool {
	inGroup := slices.ContainsFunc(r.moved.Ends, func(end uint64) bool { return end != 0 })
	return (inGroup || r.hasKeyOrder()) && len(r.moved.MovedEnds) > 0 && r.at.Part == 0 && r.at.From == 0 &&
		r.returnsWhole()
}

func (r *redrive) hasKeyOrder() bool { return r.source.Options.Ordering == queue.OrderKey }

// keyOf returns spot.key. Without key order no letter waits for another.
func (r *redrive) keyOf(key []byte) uint64 {
	if !r.hasKeyOrder() {
		key = nil
	}
	return hashKey(key)
}

// endIn is the last address of a partition in a list; 0 if the list lacks the partition.
func endIn(ends []uint64, partition uint32) uint64 {
	if uint64(partition) >= uint64(len(ends)) {
		return 0
	}
	return ends[partition]
}

// own keeps the moved letters that the redrive is for. An ordered one also has those that lay in the group at first.
func (r *redrive) own(letters []letter) []letter {
	return slices.DeleteFunc(letters, func(l letter) bool {
		died := l.died()
		wasInGroup := r.ordered != nil && died.address != 0 && died.address <= endIn(r.moved.Ends, died.partition)
		return !wasInGroup && l.GetAddress() > endIn(r.moved.MovedEnds, l.GetPartition())
	})
}

// stepInOrder redrives the next letters. It reads the group first, so it finds a letter that moves meanwhile.
func (r *redrive) stepInOrder(ctx context.Context, most int) error {
	o := r.ordered
	if !o.begun {
		return r.beginOrder(ctx)
	}
	from := o.at
	inGroup, end, err := r.listInGroup(ctx, most)
	if err == nil && (o.partial || endIn(r.moved.Ends, from.partition) != 0) {
		err = r.readMoved(ctx)
	}
	if err != nil || o.at != from {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	switch run := o.next(inGroup, end, most); {
	case len(run) == 0 && o.at == passEnd:
		return r.endPass(ctx)
	case len(run) == 0:
		return nil
	case run[0].isMoved():
		err = r.returnSpots(ctx, run)
	default:
		err = r.requeue(ctx, run)
	}
	o.returned = time.Now()
	return err
}

// beginOrder turns to a plain redrive if all letters lie in the group and stay there: they then keep their addresses.
// Without key order it is enough that no letter has moved since the start, or is about to.
func (r *redrive) beginOrder(ctx context.Context) error {
	exports, err := r.anyGroup(ctx, func(g *tierqv1.Group) bool { return g.GetExports() > 0 })
	if err == nil {
		err = r.readMoved(ctx)
	}
	if err != nil {
		return err
	}
	r.ordered.begun, r.ordered.returned = true, time.Now()
	late := func(s spot) bool { return s.moved.address > endIn(r.moved.MovedEnds, s.moved.partition) }
	plain := len(r.ordered.moved) == 0 && r.at.Redriven == 0
	if !exports && (plain || !r.hasKeyOrder() && !slices.ContainsFunc(r.ordered.moved, late)) {
		r.ordered = nil
	}
	return nil
}

// anyGroup says whether something holds for the group in one of its partitions.
func (r *redrive) anyGroup(ctx context.Context, holds func(*tierqv1.Group) bool) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	parts, err := sourceQueue{r.Services, r.source}.group(ctx, r.moved.Group)
	return slices.ContainsFunc(parts, holds), err
}

// endPass ends the redrive, or begins another pass for the letters that were left out.
func (r *redrive) endPass(ctx context.Context) error {
	o := r.ordered
	leftOut := o.leftOut
	if o.beginPass(); leftOut > 0 || o.partial {
		if err := r.Member.Held(r.source); err != nil {
			o.returned = time.Now()
			return err
		}
		parked, err := r.anyGroup(ctx, func(g *tierqv1.Group) bool { return g.GetParked() != nil })
		if err != nil {
			return err
		}
		if !parked || time.Since(o.returned) < parkedPatience {
			return code.New(code.Backpressure, "%d dead letters are moving to the dead-letter queue, or wait for an "+
				"earlier one of their key to move: wait, or make room there", leftOut)
		}
	}
	r.at.Part, r.at.Skipped, r.recount = r.parts(), r.at.Skipped+leftOut+o.tooLarge, r.faulted
	return nil
}

// listInGroup reads the group's letters from the place of the pass on, and returns where its page ends.
func (r *redrive) listInGroup(ctx context.Context, most int) (found []spot, end place, _ error) {
	at, named := r.ordered.at, r.moved.Addresses
	if int(at.partition) >= len(r.moved.Ends) { // Moved letters may be of a former queue with more partitions.
		return nil, passEnd, nil
	}
	last, end := r.moved.Ends[at.partition], place{at.partition + 1, 0}
	i, _ := slices.BinarySearch(named, at.address)
	if last == 0 || len(named) > 0 && i == len(named) {
		return nil, end, nil
	}
	if len(named) > 0 {
		at.address = named[i]
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	out, err := route.Call(ctx, r.Services.Groups.ListDeadLetters, &tierqv1.ListDeadLettersRequest{
		Queue: r.source.Name, Group: r.moved.Group, Partition: &at.partition, FromAddress: at.address,
		Limit: uint32(max(most, defaultPage)), ReasonPrefix: r.moved.ReasonPrefix,
	})
	for _, d := range out.GetDeadLetters() {
		if d.GetAddress() <= last && r.moved.takesDeath(d.GetAddress(), d.GetDeadUnixMs()) {
			found = append(found, spot{died: place{at.partition, d.GetAddress()}, key: r.keyOf(d.GetKey()),
				size: uint32(proto.Size(d)), exporting: d.GetExportState() == "exporting"})
		}
	}
	if next := out.GetNextAddress(); next != 0 && next <= last {
		end = place{at.partition, next}
	}
	return found, end, err
}

// readMoved reads on in the dead-letter queue, up to its present end or maxSorted letters.
func (r *redrive) readMoved(ctx context.Context) error {
	o := r.ordered
	if o.partial && len(o.moved) > maxSorted/2 {
		return nil
	}
	var now catalog.Task
	asking, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := (sourceQueue{r.Services, r.dead}).measure(asking, &now); err != nil {
		return err
	}
	var found []spot
	defer func() { o.add(found) }()
	o.read = append(o.read, make([]uint64, max(len(now.Ends)-len(o.read), 0))...)
	for p, end := range now.Ends {
		for o.read[p] < end {
			if len(o.moved)+len(found) >= maxSorted {
				o.partial = true
				return nil
			}
			letters, next, err := r.headsFrom(ctx, place{uint32(p), o.read[p] + 1})
			if err != nil {
				return err
			}
			for _, l := range r.own(upTo(letters, end)) {
				found = append(found, spot{died: l.died(), moved: l.place(), key: r.keyOf(l.GetKey()), size: l.size()})
			}
			o.read[p] = min(cmp.Or(next, end+1)-1, end)
		}
	}
	o.partial = false
	return nil
}

// returnSpots returns moved letters in the given order. Those that are gone are passed over.
func (r *redrive) returnSpots(ctx context.Context, run []spot) error {
	if err := r.Member.Held(r.dead); err != nil {
		return err
	}
	letters, err := r.fetch(ctx, run)
	if err != nil {
		r.window = max(len(run)/2, 1) // The letters may lie too far apart for one step.
		return err
	}
	tooLarge, err := r.returnLetters(ctx, letters)
	if err == nil {
		r.ordered.tooLarge += tooLarge
		r.ordered.forget(run)
	}
	return err
}

// fetch reads the content of moved letters.
func (r *redrive) fetch(ctx context.Context, run []spot) (letters []letter, _ error) {
	wanted, got := r.moved, map[place]letter{}
	wanted.Addresses = nil
	var places []place
	for _, s := range run {
		wanted.Addresses, places = append(wanted.Addresses, s.died.address), append(places, s.moved)
		got[s.moved] = letter{}
	}
	if slices.Sort(wanted.Addresses); wanted.Addresses[0] == 0 { // No filter finds a letter that names no address.
		wanted.Addresses = nil
	}
	for slices.SortFunc(places, place.compare); len(places) > 0; {
		from := places[0]
		here, _ := slices.BinarySearchFunc(places, place{from.partition + 1, 0}, place.compare)
		page, next, err := wanted.page(ctx, from, here, true)
		if err != nil {
			return nil, err
		}
		for _, l := range page {
			if _, ok := got[l.place()]; ok {
				got[l.place()] = l
			}
		}
		if next != 0 {
			here, _ = slices.BinarySearchFunc(places, place{from.partition, next}, place.compare)
		}
		places = places[here:]
	}
	for _, s := range run {
		if l := got[s.moved]; l.BrowsedMessage != nil {
			letters = append(letters, l)
		}
	}
	return letters, nil
}

// requeue gives letters in the group new addresses, behind those that have returned.
func (r *redrive) requeue(ctx context.Context, run []spot) error {
	p := queue.Publish{Only: r.moved.Group, Whole: true, Requeue: true}
	for _, s := range run {
		p.Messages = append(p.Messages, queue.Message{Seq: queue.Seq(s.died.address)})
	}
	stored, err := r.carryTo(ctx, r.source, run[0].died.partition, p)
	r.at.Redriven += uint64(len(stored))
	if err == nil || code.Is(err, code.Skipped) { // The next step finds it elsewhere.
		r.window, r.doubt = min(2*r.window, r.widest()), false
		return nil
	}
	r.recount = apierror.Of(err).Effect != code.EffectNone
	return err
}
