package api

import (
	"context"
	"time"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// streamService implements tierq.v1.StreamService.
type streamService struct{ *Server }

var _ tierqv1connect.StreamServiceHandler = streamService{}

const (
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
	if err := s.permit(ctx, first); err != nil {
		return s.endStream(err)
	}
	c, err := newConsumer(s, stream, first.GetStart())
	if err != nil {
		return toConnect(err)
	}
	return toConnect(c.run(ctx))
}
