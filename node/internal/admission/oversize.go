package admission

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/tierq/tierq/queue/code"
)

const (
	oversizeEvery = time.Second
	oversizeBurst = 2
)

// OversizeLimiter limits the rate of publishes that are very large for the host's memory. A budget cannot bound what
// they take: the store's flushes and compactions make several more copies of a body, after its request has ended. The
// gates of a host share one limiter. A nil limiter admits everything. Safe for concurrent use.
type OversizeLimiter struct {
	bytes int
	rate  *rate.Limiter
}

// NewOversizeLimiter returns a limiter for publishes of more than so many bytes, or nil if bytes is 0.
func NewOversizeLimiter(bytes int) *OversizeLimiter {
	if bytes == 0 {
		return nil
	}
	return &OversizeLimiter{bytes: bytes, rate: rate.NewLimiter(rate.Every(oversizeEvery), oversizeBurst)}
}

// admitSize refuses an oversize publish that comes too soon. It may be called again when more of the size is known,
// and counts a message once.
func (h *Hold) admitSize(bytes int) error {
	l := h.call.gate.oversize
	if l == nil || bytes <= l.bytes || !h.call.procedure.Publish || h.oversize {
		return nil
	}
	if h.oversize = l.rate.Allow(); h.oversize {
		return nil
	}
	h.call.gate.large.refused.Add(1)
	e := code.New(code.Backpressure, "this host's memory allows one publish of more than %d MiB each second: "+
		"repeat after a pause, send smaller requests, or give the host more memory", l.bytes>>20)
	e.RetryAfterMs = uint32(oversizeEvery.Milliseconds()) / 2
	return e
}
