package client

import (
	"cmp"
	"time"

	"github.com/tierq/tierq/queue/client/internal/failure"
)

// Unhandled is the error of a Handler that could not start its message, as when the kind is unknown or the target is
// down. The message uses neither an attempt nor a token of a rate limit, and `tierq doctor` reports the reason.
type Unhandled struct {
	// Reason is one line. The history lists a reason once for as long as it stays the same.
	Reason string
	// Delay is the pause before the message comes again. It is cut as that of a NackAfter.
	Delay time.Duration
	// GiveUpAfter bounds the waiting: a message that has been unhandled for so long becomes a dead letter. Defaults to
	// 24 h.
	GiveUpAfter time.Duration
}

func (e *Unhandled) Error() string {
	return cmp.Or(failure.Line(e.Reason), "no handler could start the message")
}

func (e *Unhandled) settling() *settling {
	s := refunding()
	s.reason, s.delay, s.giveUp = e.Error(), max(e.Delay, 0), e.GiveUpAfter
	return s
}
