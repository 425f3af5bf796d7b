package bounded

import (
	"errors"
	"fmt"
	"time"
)

const checkPatience = time.Second

// ErrNoAnswer is the result of a check that is blocked.
var ErrNoAnswer = errors.New("the host cannot read its own state within a second: check its data disk")

// Check returns a function that returns the result of check, or ErrNoAnswer after a second.
func (g *Group) Check(check func() error) func() error {
	var late abandoned
	return func() error {
		if late.Load() > 0 {
			return ErrNoAnswer
		}
		result := make(chan error, 1)
		g.start(func() {
			defer func() { // The HTTP server does the same: a check's panic fails the request, and not the host.
				if r := recover(); r != nil {
					result <- fmt.Errorf("the check has panicked: %v", r)
				}
			}()
			result <- check()
		})
		select {
		case err := <-result:
			return err
		case <-time.After(checkPatience):
			late.until(g, func() { <-result })
			return ErrNoAnswer
		}
	}
}
