package swarm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

var errUnsound = errors.New("the replica is not sound")

// listAddresses appends the next addresses of messages in place, of a bounded number of buckets.
func listAddresses(reply []byte, state State, q *fetchRequest, pace Pace) ([]byte, error) {
	var all []uint64
	for from, n := q.from, 0; from <= q.last && n < maxAddresses/BucketAddresses; n++ {
		some, err := state.InPlace(from, pace)
		if err != nil {
			return nil, err
		}
		if len(some) == 0 {
			break
		}
		all, from = append(all, some...), some[len(some)-1]+1
	}
	end, _ := slices.BinarySearch(all, q.last+1)
	return appendRuns(reply, q.from, all[:end]), nil
}

// listSpans lists a front part of keys. It verifies each pair, because a hash of a rotten record would put the blame
// on the source of a sound record.
func listSpans(state State, keys Range, schema Schema, pace Pace) (spanList, error) {
	l := spanList{keys: keys}
	if !below(keys.Lower, keys.Upper) {
		return l, errGarbled
	}
	w, err := walk(state.Cursor, keys)
	if err != nil {
		return l, err
	}
	defer w.close()
	for total := uint64(0); w.valid && total < listBytes; {
		s := w.cut()
		if err := eachPair(w.payload, schema.VerifyPair); err != nil {
			return l, fmt.Errorf("%w: %v", errUnsound, err)
		}
		if err := pace(int(s.cost())); err != nil {
			return l, err
		}
		l.spans, total = append(l.spans, s), total+s.cost()
	}
	if w.valid {
		l.keys.Upper = bytes.Clone(w.Key())
	}
	return l, w.err
}

// cost is what a span counts as in a rate.
func (s span) cost() uint64 { return max(s.bytes, s.pairs*leastCostBytes) }

// readSpans appends the payload of each span. absent judges a key that the state lacks.
func readSpans(reply []byte, state State, spans []span, absent func(key []byte) error) ([]byte, error) {
	if len(spans) == 0 || !below(spans[len(spans)-1].key, endOfKeys) {
		return nil, errGarbled
	}
	keys := Range{spans[0].key, endOfKeys}
	if last := spans[len(spans)-1]; last.pairs == 1 {
		keys.Upper = only(last.key).Upper
	}
	w, err := walk(state.Cursor, keys)
	if err != nil {
		return nil, err
	}
	defer w.close()
	reply = append(buffer(0), reply...)
	for _, s := range spans {
		if len(reply) > listBytes {
			return nil, fmt.Errorf("a read asks for more than %d bytes and one span", listBytes)
		}
		payload := w.read(s, keys.Upper)
		if err = w.err; err == nil && len(payload) == 0 {
			err = absent(s.key)
		}
		if err != nil {
			return nil, err
		}
		reply = appendField(reply, payload)
	}
	return reply, nil
}

// readLive serves messages in place from the present state. A message may be absent because it is reclaimed or not yet
// applied, but not if the replica's own records count the message.
func (s *Source) readLive(reply []byte, q *fetchRequest, pace Pace) ([]byte, error) {
	if slices.ContainsFunc(q.spans, func(s span) bool { return !isInPlace(s.key) }) {
		return nil, errGarbled
	}
	state, err := s.opts.Host.Live(q.shard)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", errNotNow, err)
	}
	defer func() { _ = state.Close() }()
	if at, err := state.Position(); err != nil {
		return nil, err
	} else if at.Lineage != q.lineage {
		return nil, errNotNow
	}
	counted := addressWalker{state: state, pace: pace}
	return readSpans(reply, state, q.spans, func(key []byte) error {
		address := binary.BigEndian.Uint64(key[1:])
		next, err := counted.next(address)
		if err == nil && next == address {
			err = fmt.Errorf("%w: message %d is counted but missing", errUnsound, address)
		}
		return err
	})
}

// addressWalker moves forward through the addresses of a state's messages in place.
type addressWalker struct {
	state State
	pace  Pace
	ahead []uint64
}

// next returns the least address at or above from; maxAddress if there is none.
func (w *addressWalker) next(from uint64) (_ uint64, err error) {
	for len(w.ahead) > 0 && w.ahead[0] < from {
		w.ahead = w.ahead[1:]
	}
	if len(w.ahead) == 0 {
		if w.ahead, err = w.state.InPlace(from, w.pace); len(w.ahead) == 0 {
			w.ahead = []uint64{maxAddress}
		}
	}
	return w.ahead[0], err
}
