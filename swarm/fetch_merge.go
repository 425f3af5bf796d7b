package swarm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
)

const (
	// batchEntryBytes is what an entry of a merge's batch takes beside its key and value.
	batchEntryBytes = 24
	// maxSingleDrops is how many neighbours are dropped key by key, because each dropped range slows later reads.
	maxSingleDrops = 64
)

var errNoMerge = errors.New("the difference does not fit one batch")

// keepOldMessages settles the messages in place up to the member's last address, by addresses alone. Such a message
// can only have been removed since.
func (p *pass) keepOldMessages(ctx context.Context) error {
	own := addressWalker{state: p.Own, pace: p.pacer.pace(ctx, readDiscount, p.gauge.beat)}
	from, last := uint64(0), p.own.Last
	for more := true; more && from <= last; {
		var listed []uint64
		q := fetchRequest{op: fetchAddresses, listing: p.id, from: from, last: last}
		err := p.ask(ctx, p.lister, q, nil, func(body []byte) (err error) {
			listed, err = decodeRuns(body, from, last)
			return err
		})
		if err != nil {
			return err
		}
		for _, address := range listed {
			if err := p.dropBetween(&own, from, address); err != nil {
				return err
			}
			if next, err := own.next(address); err != nil || next != address {
				return errors.Join(errNoMerge, err)
			}
			p.census.AddInPlace(address)
			from = address + 1
		}
		more = len(listed) > 0
	}
	if err := p.dropBetween(&own, from, last+1); err != nil {
		return err
	}
	p.passed = p.oldBytes
	return p.unstage(Range{[]byte{kindMessage}, addressKey(last + 1)})
}

// dropBetween drops the member's messages from one address up to, but without, another.
func (p *pass) dropBetween(own *addressWalker, from, to uint64) error {
	var drop []Range
	for len(drop) <= maxSingleDrops {
		next, err := own.next(from)
		if err != nil {
			return errors.Join(errNoMerge, err)
		}
		if next >= to {
			return p.growBatch(0, drop...)
		}
		drop, from = append(drop, only(addressKey(next))), next+1
	}
	return p.growBatch(0, Range{drop[0].Lower, addressKey(to)})
}

// keepOwn leaves the member's equal spans of a lot in place, and drops its other pairs.
func (p *pass) keepOwn(l *lot) error {
	strays, err := sift(p.Own.Cursor, l.spanList, l.keep(fromOwn))
	if err == nil {
		strays, err = singleOut(p.Own.Cursor, strays)
	}
	if err != nil {
		return errors.Join(errNoMerge, err)
	}
	return p.growBatch(l.batchBytes(), strays...)
}

// singleOut replaces each of the ascending ranges that holds few keys by those keys.
func singleOut(open func(Range) (Cursor, error), ranges []Range) (out []Range, err error) {
	if len(ranges) == 0 {
		return nil, nil
	}
	w, err := walk(open, Range{ranges[0].Lower, ranges[len(ranges)-1].Upper})
	if err != nil {
		return nil, err
	}
	defer w.close()
	for _, r := range ranges {
		at := len(out)
		for w.reach(r.Lower); w.before(r.Upper) && len(out)-at < maxSingleDrops; w.moved(w.Next()) {
			out = append(out, only(w.Key()))
		}
		if w.err != nil || w.before(r.Upper) {
			out = append(out[:at], r)
		}
	}
	return out, nil
}

// only returns the range of one key.
func only(key []byte) Range {
	upper := slices.Concat(key, []byte{0})
	return Range{upper[:len(key):len(key)], upper}
}

func (p *pass) unstage(keys Range) error {
	l := newLot(spanList{keys: keys})
	var err error
	if l.stale, err = sift(p.Stage.Cursor, l.spanList, nil); err == nil {
		err = p.store(l)
	}
	if err != nil {
		return fmt.Errorf("clear the stage: %w", err)
	}
	return nil
}

// growBatch adds staged bytes and dropped ranges to the batch of a merge.
func (p *pass) growBatch(staged uint64, drop ...Range) error {
	p.drop, p.batchSize = append(p.drop, drop...), p.batchSize+staged
	for _, r := range drop {
		p.batchSize += uint64(len(r.Lower) + len(r.Upper) + batchEntryBytes)
	}
	if p.batchSize > p.mergeBytes {
		return errNoMerge
	}
	return nil
}

func (p *pass) sortedDrop() []Range {
	slices.SortFunc(p.drop, func(a, b Range) int { return bytes.Compare(a.Lower, b.Lower) })
	return p.drop
}
