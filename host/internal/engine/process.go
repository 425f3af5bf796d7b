package engine

import (
	"slices"
	"sync"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// openHosts lists the open hosts of this process. They share dragonboat's logger and metrics, which are global.
var openHosts hostList

// hostList is a list of open hosts that is safe for concurrent use.
type hostList struct {
	mu  sync.RWMutex
	all []*openHost // oldest first
}

// openHost is what dragonboat's logger and metrics need to know of one open host.
type openHost struct {
	log   *zap.Logger
	fleet func() string // empty until the fleet is known
}

func (l *hostList) add(r *openHost) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, r)
}

// remove takes a host off the list. It waits for the log lines that are being written, so the host's logger gets none
// afterwards.
func (l *hostList) remove(r *openHost) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(other *openHost) bool { return other == r })
}

// logf writes a line of dragonboat to the oldest open host's logger that accepts its level. The line does not say which
// host it concerns.
func (l *hostList) logf(name string, level zapcore.Level, format string, args []any) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, r := range l.all {
		if r.log.Core().Enabled(level) {
			r.log.Named(name).WithOptions(zap.AddCallerSkip(3)).Sugar().Logf(level, format, args...)
			return
		}
	}
}

// oneFleet reports whether all open hosts belong to the fleet of r.
func (l *hostList) oneFleet(r *openHost) bool {
	l.mu.RLock()
	all := slices.Clone(l.all)
	l.mu.RUnlock()
	fleet := r.fleet()
	return !slices.ContainsFunc(all, func(other *openHost) bool {
		return other != r && (fleet == "" || other.fleet() != fleet)
	})
}

// Register adds the host to the open hosts of the process, which share dragonboat's logger and metrics. fleet returns
// the name of the host's fleet, or "" while that is unknown.
func (e *Engine) Register(fleet func() string) {
	e.host = &openHost{log: e.Log, fleet: fleet}
	openHosts.add(e.host)
}

// Unregister undoes Register, and does nothing without it. The host's logger gets no line of the engine afterwards.
func (e *Engine) Unregister() { openHosts.remove(e.host) }
