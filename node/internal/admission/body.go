package admission

import (
	"errors"
	"io"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/queue/code"
)

// body is a request's body with a deadline for each message.
type body struct {
	call  *Call
	from  io.Reader
	watch watch
	ended bool
	late  atomic.Bool
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.from.Read(p)
	b.watch.moved.Add(int64(n))
	b.ended = err == io.EOF
	return n, err
}

func (b *body) check(age, idle time.Duration, moved int64) bool {
	if idle < BodyTimeout && age < BodyTimeout+time.Duration(moved/minBytesPerSecond)*time.Second {
		return true
	}
	b.late.Store(true)
	b.call.gate.slowBodies.Add(1)
	b.call.setReadDeadline(longAgo)
	return false
}

// failure explains why a message could not be read to its end.
func (b *body) failure(err error) error {
	var refusal *code.Error
	switch {
	case errors.As(err, &refusal):
		return refusal
	case b.late.Load():
		return code.New(code.DeadlineExceeded, "the request came too slowly: send at least %d bytes a second, "+
			"and pause for less than %v", minBytesPerSecond, BodyTimeout)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return malformed("it ends before its message does")
	}
	return connect.NewError(connect.CodeCanceled, errors.New("the request was broken off"))
}

func malformed(why string) *code.Error {
	return code.New(code.Malformed, "the request cannot be decoded: %s: fix the client", why)
}

func tooLarge() *code.Error {
	return code.New(code.TooLarge, "the request has more than %d bytes, as sent or inflated: send less", MaxMessageBytes)
}
