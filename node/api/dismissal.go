package api

import (
	"context"
	"time"
)

// dismissalGrace is how long the requests that a stream has read may go on after the door has ended the stream.
const dismissalGrace = 500 * time.Millisecond

// dismissed reports whether the door has ended the call of ctx.
func dismissed(ctx context.Context) bool { return orDismissal(ctx, nil) != nil }

// withGrace returns the context for the requests that a stream has read. The context ends with ctx, but dismissalGrace
// later if the door has ended ctx: the expiry of a token should leave no outcome unknown. Its cause is never the door's
// refusal, whose effect is none.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	serving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		if dismissed(ctx) {
			time.AfterFunc(dismissalGrace, cancel)
		} else {
			cancel()
		}
	})
	return serving, func() { stop(); cancel() }
}
