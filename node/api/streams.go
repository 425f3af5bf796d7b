package api

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/intake"
	"github.com/tierq/tierq/node/internal/refusal"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/hands"
)

// streamService implements tierq.v1.StreamService.
type streamService struct{ *Server }

var _ tierqv1connect.StreamServiceHandler = streamService{}

const (
	// publishPipeline bounds the publishes of one stream that are in flight; the next request is read when one ends.
	publishPipeline = 64
	// Defaults and bounds of a consumer's window.
	defaultWindowMessages = 256
	defaultWindowBytes    = 2 << 20
	maxWindowMessages     = 10_000
	maxWindowBytes        = 64 << 20
	// pushBatch bounds the messages of one push, settlePipeline the settles of one stream that are in flight.
	pushBatch      = 256
	settlePipeline = 64
	// pushWait is the long poll behind a stream. The consumer does not see its end, unless no leader is known then: a consumer
	// of a home that is cut off from the fleet is told so within this time.
	pushWait = 5 * time.Second
	// releaseTimeout bounds the release of what a closed stream still held.
	releaseTimeout = 3 * time.Second
)

// PublishStream publishes in the order of the requests and answers in that order.
func (s streamService) PublishStream(ctx context.Context, stream *connect.BidiStream[tierqv1.PublishRequest, tierqv1.PublishStreamResponse]) error {
	type outcome struct {
		answer *tierqv1.PublishStreamResponse
		hold   *intake.Hold
	}
	order := make(chan chan outcome, publishPipeline)
	sent := make(chan error, 1)
	go func() { // the only sender
		var err error
		for one := range order {
			out, ok := <-one
			if !ok {
				continue
			}
			if err == nil {
				err = stream.Send(out.answer)
			}
			out.hold.Release()
		}
		sent <- err
	}()
	var wg sync.WaitGroup
	workers := hands.New()
	defer workers.Close()
	var failed error
	for {
		one := make(chan outcome, 1)
		order <- one // before the read, so that a full pipeline holds no further request
		req, err := readStreamed[tierqv1.PublishRequest](ctx, s.Server)
		if err != nil {
			if !errors.Is(err, io.EOF) {
				failed = err
			}
			close(one)
			break
		}
		if req.refusal != nil {
			one <- outcome{s.refusedPublish(req.refusal), req.hold}
			continue
		}
		wg.Add(1)
		hold := req.hold
		s.publishOne(hold.Context(ctx), workers, req.msg, func(out *tierqv1.PublishStreamResponse) {
			hold.Served()
			one <- outcome{out, hold}
			wg.Done()
		})
	}
	wg.Wait()
	close(order)
	return errors.Join(failed, <-sent)
}

// publishOne hands a publish to the backend before it returns, so that requests keep their order, and answers later.
func (s streamService) publishOne(ctx context.Context, workers *hands.Hands, req *tierqv1.PublishRequest, tell func(*tierqv1.PublishStreamResponse)) {
	began := time.Now()
	admitted := 0
	answer := func(out *tierqv1.PublishStreamResponse) {
		s.refund(ctx, admitted, out.GetPublished(), out.GetRefused())
		out.ServedUs = uint32(min(max(time.Since(began).Microseconds(), 1), math.MaxUint32))
		tell(out)
	}
	p, err := publish(req)
	if err == nil {
		err = s.admit(ctx, len(req.GetMessages()))
	}
	if err != nil {
		answer(s.refusedPublish(err))
		return
	}
	admitted = len(req.GetMessages())
	queued := make(chan struct{})
	workers.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, defaultDeadline)
		defer cancel()
		p.Queued = sync.OnceFunc(func() { close(queued) })
		defer p.Queued()
		resp, err := queueService(s).routePublish(ctx, req, p)
		if err != nil {
			answer(s.refusedPublish(err))
			return
		}
		answer(&tierqv1.PublishStreamResponse{Outcome: &tierqv1.PublishStreamResponse_Published{Published: resp.Msg}})
	})
	<-queued
}

func (s streamService) refusedPublish(err error) *tierqv1.PublishStreamResponse {
	detail := refusal.DetailOf(err)
	if _, forwarded := err.(*connect.Error); !forwarded { // The host that refused has counted it.
		s.onRefusal(code.Code(detail.Code))
	}
	return &tierqv1.PublishStreamResponse{Outcome: &tierqv1.PublishStreamResponse_Refused{Refused: detail}}
}

// Consume pushes deliveries and takes settles until the consumer closes its side, the home changes, or the context ends. After a
// drain it only takes settles.
func (s streamService) Consume(ctx context.Context, stream *connect.BidiStream[tierqv1.ConsumeRequest, tierqv1.ConsumeResponse]) error {
	first, err := readOpening[tierqv1.ConsumeRequest](ctx, s.Server)
	if err != nil {
		return err
	}
	if first.GetStart() == nil {
		return toConnect(code.New(code.InvalidArgument, "request: the first request of a stream must be start"))
	}
	c, err := newConsumer(s, stream, first.GetStart())
	if err != nil {
		return toConnect(err)
	}
	return toConnect(c.run(ctx))
}
