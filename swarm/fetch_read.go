package swarm

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
)

// startReads asks for the spans that the member lacks, and pays the rate for the whole lot. Any source can serve a
// message in place. All other pairs can change, so only the lister serves them.
func (p *pass) startReads(ctx context.Context, l *lot) error {
	var local uint64
	for i, s := range l.spans {
		if l.origins[i] == fromCopy {
			local += s.cost()
		} else if l.origins[i] != fromSource {
			local += s.cost() / readDiscount
		}
	}
	for _, inPlace := range []bool{true, false} {
		var hosts []uint64
		if inPlace && p.lineage != 0 {
			hosts = p.Sources()
		}
		missing := func(i int) bool { return l.origins[i] == fromSource && isInPlace(l.spans[i].key) == inPlace }
		for _, some := range l.split(missing) {
			if err := p.startRead(ctx, l, some, hosts); err != nil {
				return err
			}
		}
	}
	return p.pacer.spend(ctx, local, p.gauge.beat)
}

func (p *pass) startRead(ctx context.Context, l *lot, wanted []int, hosts []uint64) error {
	var size, cost uint64
	for _, i := range wanted {
		size, cost = size+l.spans[i].bytes, cost+l.spans[i].cost()
	}
	if err := p.pacer.spend(ctx, cost, p.gauge.beat); err != nil {
		return err
	}
	s := p.roster.assign(hosts, p.lister, size)
	l.reads++
	p.group.Go(func() error {
		defer p.roster.answered(s, size)
		if s != p.lister {
			_ = p.read(ctx, s, l, wanted) // the lister makes up for any failure
			wanted = slices.DeleteFunc(wanted, func(i int) bool { return l.payloads[i] != nil })
		}
		if len(wanted) > 0 {
			if err := p.read(ctx, p.lister, l, wanted); err != nil {
				return err
			}
		}
		l.arrived <- struct{}{}
		return nil
	})
	return nil
}

// read sets the payloads that a source has, as far as the payloads pass their checks.
func (p *pass) read(ctx context.Context, s *supplier, l *lot, wanted []int) error {
	q := fetchRequest{op: fetchRead, lineage: p.lineage, spans: make([]span, 0, len(wanted))}
	if s == p.lister {
		q.listing = p.id
	}
	var size uint64
	for _, i := range wanted {
		q.spans, size = append(q.spans, l.spans[i]), size+l.spans[i].bytes+binary.MaxVarintLen64
	}
	return p.ask(ctx, s, q, l.buffer(size), func(body []byte) error {
		d := decoder{rest: body}
		for _, i := range wanted {
			payload := d.field(maxReplyBytes)
			if d.bad || len(payload) == 0 && s != p.lister {
				continue
			}
			if err := l.check(i, payload, p.opts.Schema); err != nil {
				return fmt.Errorf("key %.32x: %w", l.spans[i].key, err)
			}
			l.payloads[i] = payload
		}
		return d.end()
	})
}

// check accepts only sound pairs that are span i.
func (l spanList) check(i int, payload []byte, schema Schema) error {
	if len(payload) == 0 {
		return errMissing
	}
	var before []byte
	err := eachPair(payload, func(key, value []byte) error {
		if before == nil && !bytes.Equal(key, l.spans[i].key) || !below(before, key) || !below(key, l.limit(i)) {
			return errWrong
		}
		before = key
		return schema.VerifyPair(key, value)
	})
	if err == nil && !l.spans[i].matches(payload) {
		return errWrong
	}
	return err
}
