package cli

import (
	"context"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/queue/client"
)

// ClientOptions are what every client of this program starts from.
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

func (a *App) TimeoutOr(d time.Duration) time.Duration {
	if a.Timeout > 0 {
		return a.Timeout
	}
	return d
}

// ClientRunE makes a command's function of one that needs a client.
func (a *App) ClientRunE(f func(context.Context, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return f(ctx, c, args) })
	}
}

// WithClient runs f with a client that gives up as soon as no address answers, within --timeout.
func (a *App) WithClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	return a.WithClientFor(ctx, 10*time.Second, f)
}

// WithClientFor is withClient with another default for --timeout.
func (a *App) WithClientFor(ctx context.Context, d time.Duration, f func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, a.TimeoutOr(d))
	defer cancel()
	return a.WithFailFastClient(ctx, f)
}

// WithFailFastClient runs f with a client that gives up as soon as no address answers.
func (a *App) WithFailFastClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	o.FailFast = true
	return withUnhealthyHosts(ctx, o, WithNewClient(ctx, o, f))
}

func WithNewClient(ctx context.Context, o client.Options, f func(context.Context, *client.Client) error) error {
	c, err := client.New(o)
	if err != nil {
		return err
	}
	defer func() {
		done, cancel := context.WithCancel(context.Background())
		cancel() // what is to be answered has been waited for
		_ = c.Close(done)
	}()
	return f(ctx, c)
}

// NoteTimeout bounds what a list spends on its note about moved letters.
const NoteTimeout = 3 * time.Second

const PollInterval = 500 * time.Millisecond

// RunSteps calls step until it says that nothing is left, each time with the time of a call of its own. From the second
// step on, a terminal shows the progress.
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

// TimeoutContext bounds a whole command by --timeout, if that is given.
func (a *App) TimeoutContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.Timeout > 0 {
		return context.WithTimeout(ctx, a.Timeout)
	}
	return context.WithCancel(ctx)
}

// WithRetryingClient runs f with a client for as long as it takes, or --timeout: backups are as large as queues are. An interrupt ends it.
func (a *App) WithRetryingClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	ctx, cancel := a.TimeoutContext(ctx)
	defer cancel()
	return WithNewClient(ctx, o, f)
}
