package client

import (
	"cmp"
	"sync/atomic"

	"github.com/tierq/tierq/queue/code"
)

// givesReason reports whether e is a refusal that says why a call is not served.
func givesReason(e *code.Error) bool {
	if code.Is(e, code.NotOwner, code.NotReplica, code.StaleLeader) { // These only say where to go.
		return false
	}
	ofHost := answeredError(e) || e.Cause == nil // A refusal in a stream has no cause.
	return httpStatus(e.Cause) != 0 || ofHost && !code.Is(e, code.DeadlineExceeded, code.QuorumLost)
}

// withRefusal adds an earlier refusal to the text of e, if e only says that the time ran out or the connection broke.
// The code and the effect stay as they are. refusal may be nil.
func withRefusal(e, refusal *code.Error) *code.Error {
	if refusal == nil || !code.Is(e, code.DeadlineExceeded, code.QuorumLost, code.Unavailable) {
		return e
	}
	told := *e
	told.Text = cmp.Or(e.Text, e.Code.Info().Text) + "; the last answer was: " + refusal.Error()
	return &told
}

// lastRefusal keeps the reason for publishes whose time runs out while they wait for another call. Its owner clears it
// after a success. Safe for concurrent use.
type lastRefusal struct{ atomic.Pointer[code.Error] }

// hear takes the error of a failed try.
func (r *lastRefusal) hear(e *code.Error) {
	if givesReason(e) {
		r.Store(e)
	}
}

// refusal returns what holds p up, or nil.
func (p *publish) refusal() *code.Error {
	if p.placer == nil {
		return nil
	}
	p.placer.mu.Lock()
	defer p.placer.mu.Unlock()
	if p.streams == nil {
		return p.placer.refusal.Load()
	}
	for _, s := range p.streams {
		if e := s.refusal.Load(); e != nil {
			return e
		}
	}
	return nil
}
