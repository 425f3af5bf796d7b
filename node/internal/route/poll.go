package route

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// pollPath is a gRPC stream of the peer API with one ReceiveRequest and one ReceiveResponse. The caller ends the wait
// early by closing its sending side, and still gets the response. A cancelled unary call would lose the messages that
// the home hands out in the same moment, and each would count an attempt.
//
// The caller releases the surplus messages. If the home has moved meanwhile, that release is forwarded to the new home,
// even from the peer port.
const pollPath = "/tierq.peer.v1.PollService/Poll"

const (
	// pollGrace is how long a host may take to answer after the wait has ended.
	pollGrace = 5 * time.Second
	// maxPollBytes bounds the request, which holds three names.
	maxPollBytes = 64 << 10
)

// poll receives from another host. The end of ctx ends only the wait.
//
// If a stream breaks, an older host at once releases the messages that no handler has seen.
func (r *Router) poll(ctx context.Context, host uint64, m *tierqv1.ReceiveRequest) (*tierqv1.ReceiveResponse, error) {
	r.OnForward()
	wait := time.Duration(m.GetWaitMs()) * time.Millisecond
	call, cancel := context.WithTimeout(context.WithoutCancel(ctx), wait+pollGrace)
	defer cancel()
	if wait > 0 {
		out, err := r.pollStream(call, ctx, host, m)
		if !code.Is(err, code.Malformed) {
			return out, err
		}
		// A host of the first release has no poll. It gets a short wait that is never ended early.
		m.WaitMs = new(uint32(min(wait, shortPoll).Milliseconds()))
	}
	return Ask[tierqv1.ReceiveResponse](call, r, host, m)
}

func (r *Router) pollStream(ctx, waiting context.Context, host uint64,
	m *tierqv1.ReceiveRequest) (*tierqv1.ReceiveResponse, error) {
	client, base := r.Peer(host)
	stream := connect.NewClient[tierqv1.ReceiveRequest, tierqv1.ReceiveResponse](client, base+pollPath,
		connect.WithGRPC()).CallBidiStream(ctx)
	// The transport notices the end of ctx only once the sending side is closed.
	closeRequest := func() { _ = stream.CloseRequest() }
	defer context.AfterFunc(ctx, closeRequest)()
	defer stream.CloseResponse()
	defer closeRequest()
	_ = stream.Send(m) // Receive reports why a send has failed.
	defer context.AfterFunc(waiting, closeRequest)()
	out, err := stream.Receive()
	if err != nil {
		return nil, failure(host, err)
	}
	// Closing before the stream's end would reset the stream. The home's Send could then fail although the answer is
	// here, and the home would hand the same messages out again.
	_, _ = stream.Receive()
	return out, nil
}

// PollHandler serves the polls of other hosts from this host's homes. The errors of homes.Local must be
// *connect.Error.
func PollHandler(homes func(context.Context, *tierqv1.ReceiveRequest) Homes,
	options ...connect.HandlerOption) (string, http.Handler) {
	serve := func(ctx context.Context, s *connect.BidiStream[tierqv1.ReceiveRequest, tierqv1.ReceiveResponse]) error {
		m, err := s.Receive()
		if err != nil {
			return err
		}
		waiting, stop := context.WithCancel(ctx)
		defer stop()
		go func() { // The server ends this read when the handler returns.
			_, _ = s.Receive()
			stop()
		}()
		here := homes(ctx, m)
		out, err := here.Local(waiting, m)
		if err != nil {
			return err
		}
		if err = s.Send(out); err != nil {
			here.GiveBack(out.Messages)
		}
		return err
	}
	return pollPath, connect.NewBidiStreamHandler(pollPath, serve,
		append(options, connect.WithReadMaxBytes(maxPollBytes))...)
}
