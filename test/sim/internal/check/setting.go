package check

import (
	"fmt"
	"slices"
)

// Setting is a value that admin calls replace, one call at a time. The zero value allows anything.
type Setting[T comparable] struct {
	known     bool
	confirmed T
	// unsure has the values of calls with an unknown outcome. Such a call may take effect after any later call.
	unsure []T
}

// Confirmed takes the value that the setting begins with, or that of a call which has succeeded.
func (s *Setting[T]) Confirmed(v T) { s.known, s.confirmed = true, v }

// Unsure takes the value of a call that may take effect at any time, or never.
func (s *Setting[T]) Unsure(v T) { s.unsure = append(s.unsure, v) }

// Check returns an error if no call explains the value.
func (s *Setting[T]) Check(v T) error {
	if s.known && v != s.confirmed && !slices.Contains(s.unsure, v) {
		return fmt.Errorf("it is %v, and the last confirmed call has made it %v", v, s.confirmed)
	}
	return nil
}
