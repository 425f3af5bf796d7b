// Package env holds what all parts of one host share: the host's id, its logger, its timing settings, and the task
// group that runs its goroutines. Settings that only one part needs are in that part's own Options.
package env

import (
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/task"
)

// Options are the settings that several parts of a host read. host.Config documents them, and gives them defaults.
type Options struct {
	HostID  uint64
	DataDir string
	Log     *zap.Logger

	// RTT is the duration of one tick of the engine. ElectionTicks and HeartbeatTicks count such ticks.
	RTT                           time.Duration
	ElectionTicks, HeartbeatTicks uint64

	ProposeTimeout    time.Duration
	ReconcileInterval time.Duration
	// ReportInterval is how often hosts report to one another. A host that has not reported for the duration Silence
	// counts as dead.
	ReportInterval, Silence time.Duration
}

// Env is shared by all parts of one host, and never changes. A part embeds a pointer to it.
type Env struct {
	Options
	// Tasks runs the host's goroutines. Its context ends when the host closes.
	Tasks *task.Group
	// Reconcile is notified to make the reconciler check all running replicas now.
	Reconcile task.Signal
}

// New returns an Env whose task group runs until the caller stops it.
func New(o Options) *Env {
	return &Env{Options: o, Tasks: task.NewGroup(), Reconcile: task.NewSignal()}
}
