package api

import (
	"context"
	"time"

	"github.com/tierq/tierq/node/internal/apierror"
)

// holdPerMessage is some forty times what a host spends on decoding a small message: 200 ms for the largest batch.
const holdPerMessage = 20 * time.Microsecond

// holdRefusal delays the refusal of a batch over a quota. Otherwise a caller that repeats at once would keep a CPU busy
// with decoding. The delay ends before a repeat could succeed, and leaves the answer half of the caller's time.
func holdRefusal(ctx context.Context, messages int, err error) {
	hold := min(time.Duration(messages)*holdPerMessage, time.Duration(apierror.Of(err).RetryAfterMs)*time.Millisecond)
	if end, ok := ctx.Deadline(); ok {
		hold = min(hold, time.Until(end)/2)
	}
	select {
	case <-time.After(hold):
	case <-ctx.Done():
	}
}
