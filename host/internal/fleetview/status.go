package fleetview

import (
	"context"
	"sync"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue/code"
)

// Status says how far this host has come into its fleet: formed, then ready. A host may be refused at any time.
type Status struct {
	log   *zap.Logger
	tasks *task.Group

	formed chan struct{} // closed when the fleet's id is known
	ready  chan struct{} // closed when this host is registered in the catalog

	refuseOnce sync.Once
	refused    chan struct{}
	refusal    error
}

// NewStatus returns the status of a host that has just been opened.
func NewStatus(log *zap.Logger, tasks *task.Group) *Status {
	return &Status{
		log: log, tasks: tasks, formed: make(chan struct{}), ready: make(chan struct{}), refused: make(chan struct{}),
	}
}

// SetFormed tells that the fleet's id is known. Call it once.
func (s *Status) SetFormed() { close(s.formed) }

// SetReady tells that this host is registered in the catalog. Call it once.
func (s *Status) SetReady() { close(s.ready) }

// Ready says whether SetReady was called.
func (s *Status) Ready() bool { return isClosed(s.ready) }

// AwaitReady returns nil once the host is ready, even if ctx has ended. It returns the refusal of a refused host.
func (s *Status) AwaitReady(ctx context.Context) error {
	if s.Ready() {
		return nil
	}
	select {
	case <-s.ready:
		return nil
	case <-s.refused:
		return s.refusal
	case <-ctx.Done():
		return &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Text: s.WaitsFor(), Cause: ctx.Err()}
	case <-s.tasks.Context().Done():
		return task.ShuttingDown()
	}
}

// WaitsFor says why the host is not ready.
func (s *Status) WaitsFor() string {
	if isClosed(s.formed) {
		return "the host is not registered in the catalog yet: a majority of the catalog's hosts must be reachable"
	}
	return "the fleet is not formed yet: all of the catalog's first full hosts must be reachable once"
}

// Refuse tells that the fleet does not take this host.
func (s *Status) Refuse(err error) { s.End(err, "the fleet does not take this host") }

// End logs why this host must stop, and closes Refused. Only the first call counts.
func (s *Status) End(err error, message string, fields ...zap.Field) {
	s.refuseOnce.Do(func() {
		s.refusal = err
		s.log.Error(message, append(fields, zap.Error(err))...)
		close(s.refused)
	})
}

// Refused is closed by Refuse and End.
func (s *Status) Refused() <-chan struct{} { return s.refused }

// Refusal is valid once Refused is closed.
func (s *Status) Refusal() error { return s.refusal }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
