package cli

import (
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/tierq/tierq/internal/logbuffer"
)

// hostOutput holds the buffers in front of stdout and stderr for a command that runs hosts. With the buffers, a reader
// of the output that hangs or exits can neither block nor kill the hosts. The hosts' log has a separate buffer.
type hostOutput struct {
	out, err *logbuffer.Buffer
	restore  func()
}

// BufferOutput replaces Out and Err by buffered writers that never block. It also redirects the standard logger, which
// libraries use, to the buffered Err. Package main calls it for the commands that run hosts, and calls FlushOutput
// before the program exits.
func (a *App) BufferOutput() {
	o := &hostOutput{restore: func() {}}
	var stderr io.Writer = a.Screen
	if a.OwnsProcess {
		signal.Ignore(syscall.SIGPIPE) // By default, Go kills a program that writes to a closed stdout or stderr pipe.
		o.restore = unblockCrashOutput()
		stderr = os.Stderr
	}
	o.out, o.err = logbuffer.New(a.Out), logbuffer.New(stderr)
	a.Out, a.Err = o.out, PlainWriter(o.err)
	if a.OwnsProcess {
		log.SetOutput(a.Err)
	}
	a.hostOutput = o
}

// FlushOutput waits a limited time for buffered output to be written. It does nothing unless BufferOutput was called.
func (a *App) FlushOutput() {
	o := a.hostOutput
	if o == nil {
		return
	}
	// The errors are dropped, because a blocked output leaves no place to report them.
	_, _ = o.out.Sync(), o.err.Sync()
	o.restore()
}
