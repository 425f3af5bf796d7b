package jobs

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/tierq/tierq/queue/client"
)

const (
	// DefaultRetryAfter is the pause of a RetryAfter whose value is empty or cannot be read.
	DefaultRetryAfter = 10 * time.Second
	// leastRetryAfter keeps a job from coming back at once, since it counts no attempt.
	leastRetryAfter = time.Second
)

// RetryAfter returns the error of a handler that has got HTTP's 429 or 503. value is the header Retry-After: a number
// of seconds, or a date. The job counts no attempt, and it waits with its scope for that time, but for at least a
// second and at most [client.MaxHold]. The error is a *[client.Hold].
func RetryAfter(value string, scope client.Scope) error {
	return &client.Hold{Delay: retryAfter(value, time.Now()), Scope: scope}
}

func retryAfter(value string, now time.Time) time.Duration {
	value = strings.TrimSpace(value)
	pause := DefaultRetryAfter
	if at, err := http.ParseTime(value); err == nil {
		pause = at.Sub(now)
	} else if seconds, err := strconv.ParseFloat(value, 64); (err == nil || errors.Is(err, strconv.ErrRange)) &&
		seconds >= 0 {
		pause = time.Duration(min(seconds, client.MaxHold.Seconds()) * float64(time.Second))
	}
	return min(max(pause, leastRetryAfter), client.MaxHold)
}
