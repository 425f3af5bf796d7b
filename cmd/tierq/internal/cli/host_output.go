package cli

import (
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/tierq/tierq/internal/logbuffer"
)

// hostOutput is stdout and stderr of a command that runs hosts. A reader that is stuck or gone neither blocks nor ends
// such a command. The hosts' log has a buffer of its own.
type hostOutput struct {
	out, err *logbuffer.Buffer
	restore  func()
}

// BufferOutput puts buffers before the app's outputs, and before the standard logger, which libraries use.
func (a *App) BufferOutput() {
	o := &hostOutput{restore: func() {}}
	var stderr io.Writer = a.Screen
	if a.OwnsProcess {
		signal.Ignore(syscall.SIGPIPE) // Go ends a program that writes to a stdout or stderr without a reader.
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

// FlushOutput waits for the last lines, for a bounded time. It does nothing without bufferOutput.
func (a *App) FlushOutput() {
	o := a.hostOutput
	if o == nil {
		return
	}
	_, _ = o.out.Sync(), o.err.Sync() // A blocked output cannot be told of the failure.
	o.restore()
}
