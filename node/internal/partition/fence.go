package partition

import (
	"io"
	"sync/atomic"

	"github.com/tierq/tierq/queue/code"
)

// fence ends the calls that are still at a partition when its replica is withheld or goes cold. A fence never opens
// again.
type fence struct {
	closed  atomic.Bool
	cooled  atomic.Bool
	refusal func() *code.Error
}

func (f *fence) isClosed() bool { return f.closed.Load() }

// or returns the refusal if the fence is closed, else err. Call it after a read, before the answer.
func (f *fence) or(err error) error {
	if f.isClosed() {
		return f.refusal()
	}
	return err
}

// doubted replaces the result of a command that a withheld replica has applied: the others may have decided otherwise.
func doubted() error {
	return code.Maybe(code.QuorumLost, nil,
		"this host's replica was isolated during the call, so the outcome is unknown: repeat the call")
}

// fencedWriter breaks a backup off when its fence closes.
type fencedWriter struct {
	w     io.Writer
	fence *fence
}

func (w fencedWriter) Write(b []byte) (int, error) {
	if w.fence.isClosed() {
		return 0, w.fence.refusal()
	}
	return w.w.Write(b)
}

// Withhold refuses the calls that are under way: the replica must serve nothing. Close follows.
func (p *Partition) Withhold() { p.fence.closed.Store(true) }
