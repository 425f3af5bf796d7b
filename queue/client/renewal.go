package client

import (
	"context"
	"errors"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// ErrTokenRefused is wrapped by a TOKEN_EXPIRED or AUTH_FAILED that the client has given up on. A loop that repeats
// transient errors should end at this one. A single AUTH_FAILED may come from a host that has not heard of a new token.
var ErrTokenRefused = errors.New("no host takes the token")

// refusesToken reports whether another token may mend e.
func refusesToken(e *code.Error) bool {
	return e.Effect == code.EffectNone && (e.Code == code.TokenExpired || e.Code == code.AuthFailed)
}

// refusedAtTheDoor reports whether a host has refused a stream's token, or may lack the issuer's key for the token.
func refusedAtTheDoor(err error) bool {
	d := tierqv1.DetailOf(err)
	return d != nil && code.Is(d.Err(), code.TokenExpired, code.AuthFailed, code.Unavailable)
}

// losesLink reports whether a refusal counts towards the state Fatal. A source may bring a better token at any time.
func (c *Client) losesLink(e *code.Error) bool {
	return code.Is(e, code.NotAuthenticated, code.WrongFleet) || e.Code == code.AuthFailed && c.tokens.source == nil
}

// openedWith is among the causes of a refusal that has ended a pipe, whose token may be older than that of a try.
type openedWith tokenNumber

func (openedWith) Error() string { return "the stream's token was refused" }

// withCause returns a copy of e that also wraps cause.
func withCause(e *code.Error, cause error) *code.Error {
	out := *e
	out.Cause = errors.Join(e.Cause, cause)
	return &out
}

// awaitToken waits until the client has a token, and notes which token the next try carries.
func (t *tries) awaitToken(ctx context.Context) error {
	for {
		if _, t.token = t.c.tokens.current(); t.token > 0 {
			return nil
		}
		got, err := t.c.tokens.renew(ctx, 0)
		switch {
		case got:
			continue
		case t.c.base.Err() != nil:
			return errClosed()
		}
		t.last = code.New(code.Unavailable, "the token source has failed: %v", err)
		if t.h.failed != nil {
			t.h.failed(t.last)
		}
		if t.c.opts.FailFast && ctx.Err() == nil {
			return t.last
		}
		if t.c.sleep(ctx, leastSourceGap) != nil {
			return t.outOfTime(ctx)
		}
	}
}

// renewToken deals with a try whose token was refused. atOnce says that a new token is worth a try without a pause. An
// error ends the call. With neither, the refusal is treated like any transient one.
func (t *tries) renewToken(ctx context.Context, e *code.Error) (atOnce bool, _ error) {
	if t.c.tokens.source == nil {
		if e.Code == code.AuthFailed { // The links count these.
			return false, nil
		}
		return false, sticky(withCause(e, ErrTokenRefused), t.maybe)
	}
	if older, ok := errors.AsType[openedWith](e); ok {
		t.token = tokenNumber(older)
	}
	renewed, failure := t.c.tokens.renew(ctx, t.token)
	if t.denied++; renewed && t.denied == 1 {
		return true, nil
	}
	told := *e
	if t.last = &told; failure != nil {
		told.Text += " (the token source has failed: " + failure.Error() + ")"
	}
	if t.givesTokenUp(e, renewed) {
		return false, sticky(withCause(t.last, ErrTokenRefused), t.maybe)
	}
	return false, nil
}

// givesTokenUp counts a refusal, and reports whether the call should stop waiting for the source. A source whose tokens
// no host has ever known is set up wrongly.
func (t *tries) givesTokenUp(e *code.Error, renewed bool) bool {
	if e.Code == code.TokenExpired {
		return t.c.opts.FailFast && !renewed && t.denied >= maxAuthAttempts
	}
	limit := maxAuthAttempts * len(t.c.router.states())
	if !t.c.tokens.accepted.Load() {
		return t.c.tokens.denials.Add(1) >= int64(limit)
	}
	return t.c.opts.FailFast && t.denied >= limit
}
