package client

import (
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// tellRefused passes a transient refusal to Options.OnPublishRefused and reports whether it did.
func (s *stream) tellRefused(e *code.Error) bool {
	tell := s.c.opts.OnPublishRefused
	if tell == nil || e.Effect != code.EffectNone || e.Code.Info().Class != code.ClassTransient {
		return false
	}
	if e.Code == code.TokenExpired { // An expiry is either routine or final.
		return false
	}
	tell(s.key.queue, e)
	return true
}

// tellRefusedIn does the same for the first such refusal among the results of one request.
func (s *stream) tellRefusedIn(res *tierqv1.PublishResponse) {
	if s.c.opts.OnPublishRefused == nil {
		return
	}
	for _, r := range res.GetResults() {
		c := code.Code(r.Code)
		if c != 0 && c != code.QuorumLost && s.tellRefused(&code.Error{Code: c, Effect: code.EffectNone, Text: r.Text}) {
			return
		}
	}
}
