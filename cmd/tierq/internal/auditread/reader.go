// Package auditread reads the audit log, newest records first, without consuming them.
//
// A host can search only from older to newer messages. The reader therefore searches one range of addresses at a time,
// starting with the newest range.
package auditread

import (
	"context"
	"encoding/json"
	"math"
	"slices"

	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Windows double, so that the newest acts come at once and a rare act takes few calls.
const (
	firstWindow = 256
	maxWindow   = 16 << 10
	page        = 1000
)

// Source is a client of the trail's tenant.
type Source interface {
	FindMessages(context.Context, *tierqv1.FindMessagesRequest) (*tierqv1.FindMessagesResponse, error)
}

// Reader is one search in a trail.
type Reader struct {
	// Acts has one record for each act, the newest first: the outcome, the refusal, or an intent without an outcome.
	Acts []api.TrailRecord

	queue string
	query Query
	index map[string]int // into Acts, by id

	// The search covers the addresses from first on. Those from end on are done.
	first, end, last, window uint64
}

// NewReader begins near lastAddress. A wrong address costs only time.
func NewReader(queue string, lastAddress uint64, q Query) *Reader {
	return &Reader{
		queue: queue, query: q, index: map[string]int{}, end: math.MaxUint64, last: lastAddress, window: firstWindow,
	}
}

// Step adds the acts of one window, and reports whether older records are left.
func (r *Reader) Step(ctx context.Context, s Source) (more bool, _ error) {
	query := r.query.atHost()
	if r.first == 0 {
		oldest, err := r.firstFrom(ctx, s, 0)
		if oldest == nil {
			return false, err
		}
		r.first = oldest.Address
	} else if edge, err := r.firstFrom(ctx, s, r.end); err != nil {
		return false, err
	} else if edge != nil {
		query.UntilUnixMs = edge.PublishedUnixMs + 1 // A search has no last address, but times rise with addresses.
	}
	from := max(min(r.end, r.last), r.first+r.window) - r.window
	records, err := r.read(ctx, s, from, query)
	if err != nil {
		return false, err
	}
	for _, record := range slices.Backward(records) {
		r.add(record)
	}
	r.end, r.window = from, min(2*r.window, maxWindow)
	return from > r.first, nil
}

// Progress is the share of the records that the search has passed.
func (r *Reader) Progress() float64 {
	if r.end >= r.last {
		return 0
	}
	return float64(r.last-r.end) / float64(r.last-r.first)
}

// firstFrom returns the first message from an address on that is new enough for the query, or nil.
func (r *Reader) firstFrom(ctx context.Context, s Source, address uint64) (*tierqv1.BrowsedMessage, error) {
	for {
		res, err := s.FindMessages(ctx, &tierqv1.FindMessagesRequest{
			Queue: r.queue, Partition: new(uint32), FromAddress: address, Limit: 1, MaxBodyBytes: new(uint32),
			Query: &tierqv1.MessageQuery{SinceUnixMs: r.query.SinceUnixMs},
		})
		if len(res.GetMessages()) > 0 {
			return res.Messages[0].Message, nil
		}
		if address = res.GetNextAddress(); address == 0 {
			return nil, err
		}
	}
}

// read returns the matching records of a window, the oldest first.
func (r *Reader) read(ctx context.Context, s Source, from uint64, q *tierqv1.MessageQuery) ([]api.TrailRecord, error) {
	var records []api.TrailRecord
	for from != 0 && from < r.end {
		res, err := s.FindMessages(ctx, &tierqv1.FindMessagesRequest{
			Queue: r.queue, Partition: new(uint32), FromAddress: from, Limit: page, Query: q,
		})
		if err != nil {
			return nil, err
		}
		for _, found := range res.Messages {
			record, ok := parse(found.Message.GetBody())
			if ok && found.Message.Address < r.end && r.query.matches(record.Caller) {
				records = append(records, record)
			}
		}
		from = res.NextAddress
	}
	return records, nil
}

func parse(body []byte) (record api.TrailRecord, ok bool) {
	if json.Unmarshal(body, &record) != nil {
		return record, false
	}
	return record, record.ID != "" && record.Kind != "" && !record.Time.IsZero()
}

// add joins an intent with its outcome. The outcome repeats all that the intent says.
func (r *Reader) add(record api.TrailRecord) {
	at, known := r.index[record.ID]
	switch {
	case known && record.Kind == api.TrailIntent:
	case known && r.Acts[at].Kind == api.TrailIntent:
		r.Acts[at] = record
	default:
		r.index[record.ID], r.Acts = len(r.Acts), append(r.Acts, record)
	}
}
