package server

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// UntilHangup returns a context that also ends on SIGHUP, so that a host whose terminal is closed still shuts down
// gracefully and hands over its work. The signal stays caught for the rest of the process, because both the kernel and
// the shell may send it. Under nohup, the signal stays ignored.
func UntilHangup(ctx context.Context, a *cli.App) context.Context {
	if !a.OwnsProcess || signal.Ignored(syscall.SIGHUP) {
		return ctx
	}
	ctx, cancel := context.WithCancel(ctx)
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	go func() { <-hangups; cancel() }()
	return ctx
}

// untilSecondSignal returns a context that ends on the second stop signal, with which the user cuts a graceful shutdown
// short. SIGINT and SIGTERM can each be the first or the second signal, but SIGHUP counts only as the first.
func untilSecondSignal() (ctx context.Context, release func()) {
	ctx, cancel := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(signals, syscall.SIGHUP)
	}
	go func() {
		defer cancel()
		for first := true; ; first = false {
			select {
			case s := <-signals:
				if !first && s != syscall.SIGHUP {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() { signal.Stop(signals); cancel() }
}
