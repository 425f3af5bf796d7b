package failure

import "time"

// Retry is a failure together with the retry policy of its job's kind. Consume settles the job as it would for Err, so
// a stop still excuses the failure. Only a nack is changed.
type Retry struct {
	Err error
	// Last turns the nack into a reject with the same reason and detail.
	Last bool
	// Delay replaces the group's backoff, unless it is below 0.
	Delay time.Duration
}

func (r *Retry) Error() string { return r.Err.Error() }

// Unwrap returns the failure.
func (r *Retry) Unwrap() error { return r.Err }
