package api

import (
	"math/bits"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Bounds of a query.
const (
	maxQueryHeaders     = 8
	maxQueryHeaderBytes = 4 << 10
	maxQueryStates      = 16
)

// searchOf checks a query. The search has a group's conditions if inGroup is set; without states in the query it takes
// otherwise.
func searchOf(q *tierqv1.MessageQuery, inGroup bool, otherwise queue.States) (queue.Search, error) {
	if err := checkQuery(q); err != nil {
		return queue.Search{}, err
	}
	s := queue.Search{
		Filter: filterOf(q.GetFilter()), Text: []byte(q.GetText()),
		Since: queue.Stamp(q.GetSinceUnixMs()), Until: queue.Stamp(q.GetUntilUnixMs()),
	}
	if len(q.GetKey()) > 0 {
		s.Terms = append(s.Terms, queue.FilterTerm{Values: []string{string(q.GetKey())}})
	}
	for _, h := range q.GetHeaders() {
		s.Terms = append(s.Terms, queue.FilterTerm{Header: h.GetName(), Values: []string{string(h.GetValue())}})
	}
	if inGroup {
		s.In = &queue.InGroup{ReasonPrefix: q.GetReasonPrefix(), Consumer: q.GetConsumer()}
		for _, state := range q.GetStates() {
			s.In.States |= 1 << (state - 1)
		}
		if s.In.States == 0 {
			s.In.States = otherwise
		}
	}
	return s, nil
}

// protoState takes one state, or none. The API numbers the states in the order of their bits.
func protoState(s queue.States) tierqv1.MessageState {
	return tierqv1.MessageState(bits.Len8(uint8(s)))
}

func checkQuery(q *tierqv1.MessageQuery) error {
	headerBytes := 0
	for i, h := range q.GetHeaders() {
		if headerBytes += len(h.GetName()) + len(h.GetValue()); h.GetName() == "" {
			return code.New(code.InvalidArgument, "query.headers[%d].name: it is empty: name the header", i)
		}
	}
	for _, limit := range [...]struct {
		field, unit string
		have, most  int
	}{
		{"key", "bytes", len(q.GetKey()), queue.MaxKeyBytes},
		{"headers", "headers", len(q.GetHeaders()), maxQueryHeaders},
		{"headers", "bytes", headerBytes, maxQueryHeaderBytes},
		{"consumer", "bytes", len(q.GetConsumer()), queue.MaxNameBytes},
	} {
		if limit.have > limit.most {
			return code.New(code.InvalidArgument, "query.%s: %d %s, at most %d are allowed",
				limit.field, limit.have, limit.unit, limit.most)
		}
	}
	for _, state := range q.GetStates() {
		if state < tierqv1.MessageState_MESSAGE_STATE_READY || state > tierqv1.MessageState_MESSAGE_STATE_FINISHED {
			return code.New(code.InvalidArgument, "query.states: %d is not a state: name one such as "+
				"MESSAGE_STATE_RETRYING", state)
		}
	}
	if until := q.GetUntilUnixMs(); until != 0 && until <= q.GetSinceUnixMs() {
		return code.New(code.InvalidArgument, "query.until_unix_ms: it must lie after since_unix_ms")
	}
	return q.GetFilter().Validate()
}
