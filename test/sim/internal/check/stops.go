package check

import (
	"fmt"
	"time"
)

// Stops checks G11 for pauses and holds: no delivery starts while one is in force. The zero value is ready.
type Stops struct {
	all []*Stop
}

// Stop is a time in which no delivery may start.
type Stop struct {
	// From is when the fleet has confirmed the stop.
	From time.Time
	// Until is the earliest time at which the stop may have ended. It is zero while nothing can end the stop.
	Until time.Time
}

// Add takes a stop, whose Until the caller may still change.
func (s *Stops) Add(stop *Stop) { s.all = append(s.all, stop) }

// Delivered takes a delivery that has started between notBefore and now.
func (s *Stops) Delivered(notBefore, now time.Time) error {
	for _, stop := range s.all {
		if stop.From.Before(notBefore) && (stop.Until.IsZero() || now.Before(stop.Until)) {
			return fmt.Errorf("a delivery has started at least %v after the confirmation", notBefore.Sub(stop.From))
		}
	}
	return nil
}
