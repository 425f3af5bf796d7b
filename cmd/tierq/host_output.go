package main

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

// bufferOutput puts buffers before the app's outputs, and before the standard logger, which libraries use.
func (a *app) bufferOutput() {
	o := &hostOutput{restore: func() {}}
	var stderr io.Writer = a.screen
	if a.ownsProcess {
		signal.Ignore(syscall.SIGPIPE) // Go ends a program that writes to a stdout or stderr without a reader.
		o.restore = unblockCrashOutput()
		stderr = os.Stderr
	}
	o.out, o.err = logbuffer.New(a.out), logbuffer.New(stderr)
	a.out, a.err = o.out, plainWriter(o.err)
	if a.ownsProcess {
		log.SetOutput(a.err)
	}
	a.hostOutput = o
}

// flushOutput waits for the last lines, for a bounded time. It does nothing without bufferOutput.
func (a *app) flushOutput() {
	o := a.hostOutput
	if o == nil {
		return
	}
	_, _ = o.out.Sync(), o.err.Sync() // A blocked output cannot be told of the failure.
	o.restore()
}
