package work

import (
	"os"
	"syscall"
)

// stdin is the pipe from which a command reads a job's body. If the runner is killed, the pipe ends a moment before the
// command does. So as much of the body as fits is written before the command starts, which then cannot take the end of
// the pipe for an empty body.
type stdin struct {
	r, w *os.File
	rest []byte // what has not fitted
}

func newStdin(body []byte) (*stdin, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	in := &stdin{r: r, w: w, rest: body}
	if raw, err := w.SyscallConn(); err == nil {
		// The pipe does not block, so this write takes what fits. After an error, feed writes the whole body.
		_ = raw.Write(func(fd uintptr) bool {
			n, _ := syscall.Write(int(fd), body)
			in.rest = body[max(n, 0):]
			return true
		})
	}
	return in, nil
}

// feed writes the rest of the body once the command has started. It returns at the latest after close.
func (in *stdin) feed() {
	_, _ = in.w.Write(in.rest) // A command need not read its input.
	_ = in.w.Close()
}

func (in *stdin) close() { _, _ = in.r.Close(), in.w.Close() }
