package clienttest

import (
	"context"
	"errors"
	"io"
	"net/http"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// SetAnswersInOrder makes new publish streams answer as those of the first release do: in the order of the requests,
// and without numbers.
func (f *Fleet) SetAnswersInOrder(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inOrder = on
}

func (f *Fleet) answersInOrder() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.inOrder
}

type publishStream = connect.BidiStream[tierqv1.PublishRequest, tierqv1.PublishStreamResponse]

// publishLine names the requests of a stream that are served one after the other.
type publishLine struct {
	queue     string
	partition uint32
}

// publishing is one PublishStream. Only the handler's goroutine uses the stream and the maps.
type publishing struct {
	v        *view
	stream   *publishStream
	numbered bool
	lines    map[publishLine][]numberedPublish // the first of each is being served
	served   chan servedPublish
}

type numberedPublish struct {
	*tierqv1.PublishRequest
	number uint64
}

type servedPublish struct {
	line   publishLine
	answer *tierqv1.PublishStreamResponse // nil: the stream breaks
}

// servePublishes serves the partitions of a stream side by side, so that a held request holds up only its partition.
func (v *view) servePublishes(ctx context.Context, stream *publishStream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &publishing{v: v, stream: stream, lines: map[publishLine][]numberedPublish{}, served: make(chan servedPublish)}
	p.numbered = stream.RequestHeader().Get(tierqv1.AnswersHeader) == tierqv1.AnswersNumbered && !v.h.f.answersInOrder()
	requests, ended := make(chan numberedPublish), make(chan error, 1)
	go func() { ended <- readPublishes(ctx, stream, requests) }()
	var end error
	for end == nil || len(p.lines) > 0 {
		select {
		case r := <-requests:
			p.add(ctx, r)
		case s := <-p.served:
			if err := p.answer(ctx, s); err != nil {
				return err
			}
		case end = <-ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if errors.Is(end, io.EOF) {
		return nil
	}
	return end
}

func readPublishes(ctx context.Context, stream *publishStream, into chan<- numberedPublish) error {
	for number := uint64(1); ; number++ {
		req, err := stream.Receive()
		if err != nil {
			return err
		}
		select {
		case into <- numberedPublish{req, number}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (p *publishing) add(ctx context.Context, r numberedPublish) {
	var line publishLine
	if p.numbered {
		line = publishLine{r.GetQueue(), r.GetPartition()}
	}
	if p.lines[line] = append(p.lines[line], r); len(p.lines[line]) == 1 {
		go p.serve(ctx, line, r)
	}
}

func (p *publishing) answer(ctx context.Context, s servedPublish) error {
	if s.answer == nil {
		panic(http.ErrAbortHandler)
	}
	if rest := p.lines[s.line][1:]; len(rest) > 0 {
		p.lines[s.line] = rest
		defer func() { go p.serve(ctx, s.line, rest[0]) }()
	} else {
		delete(p.lines, s.line)
	}
	return p.stream.Send(s.answer)
}

func (p *publishing) serve(ctx context.Context, line publishLine, r numberedPublish) {
	answer := p.v.publishInStream(ctx, r.PublishRequest)
	if answer != nil && p.numbered {
		answer.Request = r.number
	}
	select {
	case p.served <- servedPublish{line, answer}:
	case <-ctx.Done():
	}
}

// publishInStream returns the answer to a request, or nil if the request or the answer is lost.
func (v *view) publishInStream(ctx context.Context, req *tierqv1.PublishRequest) *tierqv1.PublishStreamResponse {
	before, after, refused := v.inStream(ctx, Call{Procedure: "Publish", Publish: req})
	if before {
		return nil
	}
	out := &tierqv1.PublishStreamResponse{ServedUs: v.h.f.servedMicros()}
	if refused == nil {
		var res *connect.Response[tierqv1.PublishResponse]
		if res, refused = v.Publish(ctx, connect.NewRequest(req)); refused == nil {
			out.Outcome = &tierqv1.PublishStreamResponse_Published{Published: res.Msg}
		}
	}
	if refused != nil {
		out.Outcome = &tierqv1.PublishStreamResponse_Refused{Refused: detailOf(refused)}
	}
	if after {
		return nil
	}
	return out
}
