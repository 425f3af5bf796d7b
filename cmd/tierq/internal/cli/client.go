package cli

import (
	"context"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/queue/client"
)

// ClientOptions returns the client options that the global flags and the environment select: addresses, TLS, token and
// tenant. Every client of the program starts from these options. The first call reads the token, and probes the hosts
// to put a healthy one first.
func (a *App) ClientOptions() (client.Options, error) {
	s := a.connection()
	o := client.Options{Addrs: s.Addrs(), RefreshEvery: -1, CallTimeout: a.TimeoutOr(10 * time.Second)}
	var err error
	if o.TLS, err = s.OpenTLS(flagNames); err != nil {
		return o, Usagef("%v", err)
	}
	if err := a.readCredentials(); err != nil {
		return o, err
	}
	o.Token, o.TokenSource, o.Tenant = *a.auth.text, s.Renewal(*a.auth.text), s.Tenant
	o.EnsureDefaults()
	if err = o.Validate(); err != nil {
		return o, Usagef("--addr: %v", err)
	}
	o.Addrs = a.orderAddresses(o)
	return o, nil
}

// TimeoutOr returns the value of --timeout, or the default d if the flag was not given.
func (a *App) TimeoutOr(d time.Duration) time.Duration {
	if a.Timeout > 0 {
		return a.Timeout
	}
	return d
}

// ClientRunE returns a cobra RunE function that runs f through WithClient, and passes it the command's arguments.
func (a *App) ClientRunE(f func(context.Context, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return f(ctx, c, args) })
	}
}

// WithClient runs f with a new client, and is the usual way for a command to call the fleet. The context of f ends
// after --timeout, or after 10 s without that flag. A call fails at once if no address answers.
func (a *App) WithClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	return a.WithClientFor(ctx, 10*time.Second, f)
}

// WithClientFor is like WithClient, but the time limit is d if --timeout is not given.
func (a *App) WithClientFor(ctx context.Context, d time.Duration, f func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, a.TimeoutOr(d))
	defer cancel()
	return a.WithFailFastClient(ctx, f)
}

// WithFailFastClient runs f with a client whose calls fail at once if no address answers. Each call has its own time
// limit, but f as a whole has none. If f fails for lack of a quorum or a leader, or times out, the error also names the
// unhealthy hosts.
func (a *App) WithFailFastClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	o.FailFast = true
	return withUnhealthyHosts(ctx, o, WithNewClient(ctx, o, f))
}

// WithNewClient creates a client from o, runs f with it, and closes the client. A command uses it if it needs to change
// the result of ClientOptions first.
func WithNewClient(ctx context.Context, o client.Options, f func(context.Context, *client.Client) error) error {
	c, err := client.New(o)
	if err != nil {
		return err
	}
	defer func() {
		done, cancel := context.WithCancel(context.Background())
		cancel() // The cancel keeps Close from waiting. f has already got the responses that it needs.
		_ = c.Close(done)
	}()
	return f(ctx, c)
}

// NoteTimeout is the time limit for extra calls that only add a note to a command's result, such as the note about dead
// letters in a dead-letter queue.
const NoteTimeout = 3 * time.Second

// PollInterval is the pause between two polls of a long operation in the fleet, such as a drain or a rebuild.
const PollInterval = 500 * time.Millisecond

// RunSteps calls the function step repeatedly with a client that fails at once if no address answers, until that
// function returns an error or reports that no work is left. Each API call has its own time limit, so a long scan does
// not time out as a whole. From the second step on, a terminal shows a progress bar with the fraction (0 to 1) and the
// text that step returns.
func (a *App) RunSteps(ctx context.Context,
	step func(context.Context, *client.Client) (more bool, progress float64, text string, err error)) error {
	var mu sync.Mutex
	var shown struct {
		done int64
		text string
	}
	const whole = 1000
	return a.WithFailFastClient(ctx, func(ctx context.Context, c *client.Client) error {
		for first := true; ; first = false {
			more, progress, text, err := step(ctx, c)
			if err != nil {
				return err
			}
			mu.Lock()
			shown.done, shown.text = int64(progress*whole), text
			if mu.Unlock(); !more {
				return nil
			}
			if first {
				defer StartProgress(a.Err, false, func() (int64, int64, string) {
					mu.Lock()
					defer mu.Unlock()
					return shown.done, whole, shown.text
				})()
			}
		}
	})
}

// TimeoutContext returns a context that ends after --timeout. Without that flag the context has no deadline.
func (a *App) TimeoutContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.Timeout > 0 {
		return context.WithTimeout(ctx, a.Timeout)
	}
	return context.WithCancel(ctx)
}

// WithRetryingClient runs f with a client that keeps retrying while hosts are unreachable. Unless --timeout is given, f
// as a whole has no time limit, because work such as reading a whole queue grows with the queue's size. Ctrl-C still
// cancels f.
func (a *App) WithRetryingClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	ctx, cancel := a.TimeoutContext(ctx)
	defer cancel()
	return WithNewClient(ctx, o, f)
}
