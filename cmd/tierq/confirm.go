package main

import (
	"bufio"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// confirmation is --yes of a command that removes messages for good.
type confirmation struct{ yes bool }

func (f *confirmation) add(c *cobra.Command) {
	c.Flags().BoolVarP(&f.yes, "yes", "y", false, "do not ask; the command asks only if stdin and stderr are terminals")
}

// ask returns nil if the command may go on: nobody is there to be asked, or the answer is yes.
func (f *confirmation) ask(ctx context.Context, a *app, format string, args ...any) error {
	if f.yes || !a.interactive {
		return nil
	}
	question := fmt.Sprintf(format, args...)
	if a.auth.tenant != "" {
		question += " in tenant " + a.auth.tenant
	}
	fmt.Fprint(a.err, question+"? [y/N] ")
	answer, err := untilStopped(ctx, func() (string, error) { return bufio.NewReader(a.in).ReadString('\n') })
	if err != nil {
		fmt.Fprintln(a.err)
	} else if answer = strings.ToLower(strings.TrimSpace(answer)); answer == "y" || answer == "yes" {
		return nil
	}
	return &checkError{"nothing was done: answer y, or give --yes"}
}

// untilStopped lets Ctrl-C end a read of stdin. The read itself cannot be cancelled, and ends with the process.
func untilStopped[T any](ctx context.Context, read func() (T, error)) (value T, err error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := read()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		return value, context.Cause(ctx)
	}
}
