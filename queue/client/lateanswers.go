package client

import (
	"context"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

type receiveCall = stub[tierqv1.ReceiveRequest, tierqv1.ReceiveResponse]

// lateAnswers keeps a receive from losing the messages of a slow home after it has gone on to the next home. Those
// messages would wait for the end of their lease, and lose an attempt.
type lateAnswers struct {
	c       *Client
	answers chan *tierqv1.ReceiveResponse
	over    chan struct{} // closed when the receive has returned
	open    atomic.Int32  // requests that are unanswered, or whose answer is on offer
}

func (c *Client) newLateAnswers() *lateAnswers {
	return &lateAnswers{c: c, answers: make(chan *tierqv1.ReceiveResponse), over: make(chan struct{})}
}

// take returns an answer with messages that has come late, or nil.
func (l *lateAnswers) take() *tierqv1.ReceiveResponse {
	select {
	case res := <-l.answers:
		return res
	default:
		return nil
	}
}

// receiveForwarded has one host wait at all homes until a time. While a late answer may come, it waits in short stays.
func (l *lateAnswers) receiveForwarded(ctx context.Context, to route, o ReceiveOptions,
	until time.Time) (*tierqv1.ReceiveResponse, error) {
	for {
		o.Wait = max(time.Until(until), 0)
		last := l.open.Load() == 0 || o.Wait <= aroundStay
		if !last {
			o.Wait = aroundStay
		}
		res, err := l.c.receive(ctx, to, nil, o)
		if len(res.GetMessages()) > 0 {
			return res, err
		}
		if earlier := l.take(); earlier != nil {
			return earlier, nil
		}
		if last || err != nil || len(res.Elsewhere) > 0 || res.HeldUp != nil {
			return res, err
		}
	}
}

// close releases the messages of every answer that was not taken, now or when the answer comes.
func (l *lateAnswers) close() { close(l.over) }

// stub is a receiveCall whose request outlives its context, for AttemptTimeout at most.
func (l *lateAnswers) stub(a *apis) method[tierqv1.ReceiveRequest, tierqv1.ReceiveResponse] {
	type answer struct {
		res *connect.Response[tierqv1.ReceiveResponse]
		err error
	}
	return func(ctx context.Context,
		req *connect.Request[tierqv1.ReceiveRequest]) (*connect.Response[tierqv1.ReceiveResponse], error) {
		inTime := make(chan answer)
		own := connect.NewRequest(proto.CloneOf(req.Msg)) // The next try changes the request.
		l.open.Add(1)
		go func() {
			defer l.open.Add(-1)
			asking, cancel := l.c.bound(context.WithoutCancel(ctx), how{timeout: l.c.opts.AttemptTimeout + aroundStay})
			res, err := receiveStub(a)(asking, own)
			cancel()
			select {
			case inTime <- answer{res, err}:
			case <-ctx.Done():
				if err == nil && len(res.Msg.Messages) > 0 {
					l.offer(context.WithoutCancel(ctx), own.Msg, res.Msg)
				}
			}
		}()
		select {
		case got := <-inTime:
			return got.res, got.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (l *lateAnswers) offer(ctx context.Context, req *tierqv1.ReceiveRequest, res *tierqv1.ReceiveResponse) {
	select {
	case l.answers <- res:
		return
	case <-l.over:
	}
	// While other homes have messages, every receive would return before this home's answer.
	l.c.router.forwarding.begin(l.c.opts.Clock.Now())
	receipts := map[uint32][]string{}
	for _, m := range res.Messages {
		receipts[m.Partition] = append(receipts[m.Partition], m.Receipt)
	}
	for p, some := range receipts {
		// After a failure the messages come again when their lease runs out.
		_, _ = l.c.settle(ctx, homeIn(req.Queue, p, req.Group), &p, refunding(), some)
	}
}
