// Command tierq is the one binary: a host of a fleet, and the tools of the people who run and use one.
//
// Exit codes: 0 done, 1 a fault of this machine (a file, a pipe), 2 wrong use, 3 nobody answered, 4 refused, or a check
// that did not hold. An error is one line on stderr: what, and what to do about it. After Ctrl-C that line
// begins with "cancelled:", and says how far the command has come.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// ownsProcess is false in tests, which run commands beside hosts in one process.
var ownsProcess bool

func main() {
	ownsProcess = true
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// A later signal kills a command that is slow to stop. Wrappers such as timeout(1) send the first signal twice.
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, stop) })
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// run executes one command line. It ends when ctx does.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	if _, safe := stderr.(*os.File); !safe {
		stderr = cli.NewLockedWriter(stderr)
	}
	a := &cli.App{In: stdin, Out: stdout, Err: cli.PlainWriter(stderr), Screen: stderr}
	a.OutIsTerminal, a.OwnsProcess = cli.IsTerminal(stdout), ownsProcess
	a.Interactive = a.OutIsTerminal && cli.IsTerminal(stdin) && cli.IsTerminal(stderr)
	return execute(ctx, a, args)
}

func execute(ctx context.Context, a *cli.App, args []string) int {
	a.Args = args
	root := rootCommand(a)
	root.SetArgs(args)
	root.SetIn(a.In)
	root.SetErr(a.Err)
	c, err := root.ExecuteContextC(ctx)
	defer a.FlushOutput()
	if cli.IsCancelled(ctx) {
		return exitCancelled(a, c, err)
	}
	return exit(a, c, err)
}
