package api

import (
	"cmp"
	"slices"
	"sync"

	"github.com/tierq/tierq/node/internal/admission"
)

// answerQueue holds the answers of one PublishStream until its writer takes them. Safe for concurrent use.
type answerQueue struct {
	numbered bool
	places   chan struct{} // one for each request that is being read or served, or whose answer is not written
	news     chan struct{} // closed after the last answer was written

	mu    sync.Mutex
	ready []*streamPublish
	taken uint64 // answers so far
}

func newAnswerQueue(numbered bool) *answerQueue {
	places := publishPipeline
	if numbered {
		places = numberedPipeline
	}
	return &answerQueue{numbered: numbered, places: make(chan struct{}, places), news: make(chan struct{}, 1)}
}

// reserve waits until the pipeline has room for one more request.
func (q *answerQueue) reserve() { q.places <- struct{}{} }

func (q *answerQueue) unreserve() { <-q.places }

func (q *answerQueue) add(r *streamPublish) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ready = append(q.ready, r)
	select {
	case q.news <- struct{}{}:
	default:
	}
}

// close waits until every reserved request is answered, and ends the writer.
func (q *answerQueue) close() {
	for range cap(q.places) {
		q.reserve()
	}
	close(q.news)
}

// take appends the answers that may leave now to into.
func (q *answerQueue) take(into []*streamPublish) []*streamPublish {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := len(q.ready)
	if !q.numbered {
		slices.SortFunc(q.ready, func(a, b *streamPublish) int { return cmp.Compare(a.number, b.number) })
		for n = 0; n < len(q.ready) && q.ready[n].number == q.taken+uint64(n)+1; n++ {
		}
	}
	into = append(into, q.ready[:n]...)
	q.ready = slices.Delete(q.ready, 0, n)
	q.taken += uint64(n)
	return into
}

// write sends all answers that are ready with one flush, until close. After an error it discards them.
func (q *answerQueue) write(call *admission.Call, stream *publishBidi) (err error) {
	var batch []*streamPublish
	send := func() error {
		for _, r := range batch {
			if q.numbered {
				r.answer.Request = r.number
			}
			if err := stream.Send(&r.answer); err != nil {
				return err
			}
		}
		return nil
	}
	for range q.news {
		if batch = q.take(batch[:0]); err == nil && len(batch) > 0 {
			err = call.Together(send)
		}
		for _, r := range batch {
			r.hold.Release()
			q.unreserve()
		}
		clear(batch)
	}
	return err
}
