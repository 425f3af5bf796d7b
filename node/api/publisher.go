package api

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/internal/workerpool"
	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// BeginFunc gives a publish its place in the order of a partition that this host leads, and never waits. done gets
// what Backend.Publish would return, once, and must not block. The publish is dropped if ctx has ended or the deadline
// has passed before it is proposed. False means that nothing was done, and Backend.Publish must decide.
type BeginFunc func(ctx context.Context, r *Publish, deadline time.Time, done func(PublishReply, error)) bool

// The bounds of a stream's unanswered requests. The next request is read when an answer has been written.
const (
	publishPipeline  = 64
	numberedPipeline = 1024
)

type publishBidi = connect.BidiStream[tierqv1.PublishRequest, tierqv1.PublishStreamResponse]

// publisher is one PublishStream. The handler's goroutine reads, checks and begins requests, and one more goroutine
// writes answers. A request gets a goroutine only on a detour: it must wait, be forwarded or be refused.
//
// Invariants:
//  1. Requests for one queue and partition reach the batcher in their order. Without numbers, all requests do.
//  2. Every request that was read is answered before the stream ends. The stream's error thus speaks for unread
//     requests only.
//  3. With numbers, the reader waits for no partition.
type publisher struct {
	*Server
	ctx     context.Context
	answers *answerQueue
	workers *workerpool.Pool

	mu      sync.Mutex
	detours map[detourKey][]*streamPublish // each key has a goroutine, which removes the key at its end
}

type detourKey struct {
	queue     string
	partition int64 // -1: the request names none
}

// streamPublish is one request from its reading until its answer is written.
type streamPublish struct {
	number   uint64
	began    time.Time
	hold     *admission.Hold
	msg      *tierqv1.PublishRequest
	checked  Publish
	admitted int // messages that the tenant's rate was charged for
	answer   tierqv1.PublishStreamResponse
}

// PublishStream serves one stream of publishes.
func (s streamService) PublishStream(ctx context.Context, stream *publishBidi) error {
	numbered := stream.RequestHeader().Get(tierqv1.AnswersHeader) == tierqv1.AnswersNumbered
	serving, stop := withGrace(ctx)
	defer stop()
	p := &publisher{
		Server: s.Server, ctx: serving, answers: newAnswerQueue(numbered), workers: workerpool.New(),
		detours: map[detourKey][]*streamPublish{},
	}
	defer p.workers.Close()
	sent := make(chan error, 1)
	go func() { sent <- p.answers.write(admission.CallOf(ctx), stream) }()
	err := p.read(ctx)
	p.answers.close()
	return errors.Join(err, <-sent)
}

func (p *publisher) read(ctx context.Context) error {
	for number := uint64(1); ; number++ {
		p.answers.reserve() // before the read, so that a full pipeline holds no further request
		req, err := readStreamed[tierqv1.PublishRequest](ctx, p.Server)
		if err != nil {
			p.answers.unreserve()
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		r := &streamPublish{number: number, began: time.Now(), hold: req.hold, msg: req.msg}
		if err = req.refusal; err == nil {
			err = p.check(r)
		}
		if err != nil {
			p.finish(r, nil, err)
			continue
		}
		p.start(r)
	}
}

func (p *publisher) check(r *streamPublish) (err error) {
	if err = p.permit(p.ctx, r.msg); err != nil {
		return err
	}
	if r.checked, err = publish(r.msg); err != nil {
		return err
	}
	if err = p.admit(p.ctx, len(r.msg.GetMessages())); err == nil {
		r.admitted = len(r.msg.GetMessages())
	}
	return err
}

func (r *streamPublish) deadline() time.Time { return r.began.Add(defaultDeadline) }

func (r *streamPublish) key() detourKey {
	if r.msg.Partition == nil {
		return detourKey{r.msg.Queue, -1}
	}
	return detourKey{r.msg.Queue, int64(*r.msg.Partition)}
}

// start hands a request to its partition, behind the partition's requests that are on a detour.
func (p *publisher) start(r *streamPublish) {
	key := r.key()
	switch {
	case p.joinDetour(key, r), p.beginHere(r):
	case !p.answers.numbered:
		p.route(r)
	default:
		p.mu.Lock()
		p.detours[key] = nil
		p.mu.Unlock()
		p.workers.Do(func() { p.runDetour(key, r) })
	}
}

func (p *publisher) joinDetour(key detourKey, r *streamPublish) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	waiting, busy := p.detours[key]
	if busy {
		p.detours[key] = append(waiting, r)
	}
	return busy
}

func (p *publisher) runDetour(key detourKey, first *streamPublish) {
	p.route(first)
	for r := p.nextOnDetour(key); r != nil; r = p.nextOnDetour(key) {
		if !p.beginHere(r) {
			p.route(r)
		}
	}
}

func (p *publisher) nextOnDetour(key detourKey) *streamPublish {
	p.mu.Lock()
	defer p.mu.Unlock()
	waiting := p.detours[key]
	if len(waiting) == 0 {
		delete(p.detours, key)
		return nil
	}
	r := waiting[0]
	waiting[0] = nil
	p.detours[key] = waiting[1:]
	return r
}

func (p *publisher) beginHere(r *streamPublish) bool {
	return p.begin != nil && p.begin(p.ctx, &r.checked, r.deadline(), func(reply PublishReply, err error) {
		if err != nil {
			p.finish(r, nil, err)
			return
		}
		p.finish(r, protoPublish(reply, &r.checked), nil)
	})
}

// route serves a request as a unary call is served. It returns once the request has its place in the order.
func (p *publisher) route(r *streamPublish) {
	queued := make(chan struct{})
	p.workers.Do(func() {
		ctx, cancel := context.WithDeadline(r.hold.Context(p.ctx), r.deadline())
		defer cancel()
		checked := r.checked
		checked.Queued = sync.OnceFunc(func() { close(queued) })
		defer checked.Queued()
		if err := ctx.Err(); err != nil {
			p.finish(r, nil, &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: err})
			return
		}
		resp, err := queueService{p.Server}.routePublish(ctx, r.msg, checked)
		if err != nil {
			p.finish(r, nil, err)
			return
		}
		p.finish(r, resp.Msg, nil)
	})
	<-queued
}

// finish passes a request's outcome to the writer. It does not block.
func (p *publisher) finish(r *streamPublish, published *tierqv1.PublishResponse, err error) {
	out := &r.answer
	if err != nil {
		out.Outcome = p.refusedPublish(err)
	} else {
		out.Outcome = &tierqv1.PublishStreamResponse_Published{Published: published}
	}
	p.refund(p.ctx, r.admitted, published, out.GetRefused())
	out.ServedUs = uint32(min(max(time.Since(r.began).Microseconds(), 1), math.MaxUint32))
	out.BodiesInLog = p.bodiesInLog != nil && p.bodiesInLog()
	r.msg, r.checked = nil, Publish{} // The charge for the messages ends here.
	r.hold.Served()
	p.answers.add(r)
}

func (s *Server) refusedPublish(err error) *tierqv1.PublishStreamResponse_Refused {
	detail := apierror.DetailOf(err)
	if _, forwarded := err.(*connect.Error); !forwarded { // The host that refused has counted it.
		s.onRefusal(code.Code(detail.Code))
	}
	return &tierqv1.PublishStreamResponse_Refused{Refused: detail}
}
