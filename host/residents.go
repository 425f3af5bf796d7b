package host

import (
	"slices"
	"sync"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// residents are the open hosts of this process. They share the engine's logger and the engine's series.
var residents residentList

type residentList struct {
	mu  sync.RWMutex
	all []*resident // oldest first
}

// resident is one open host.
type resident struct {
	log   *zap.Logger
	fleet func() string // empty until the fleet is known
}

func (l *residentList) add(r *resident) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, r)
}

// remove waits for lines that are being written, so the host's logger gets none afterwards.
func (l *residentList) remove(r *resident) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(other *resident) bool { return other == r })
}

// logf gives a line of the engine to the oldest open host that logs its level. The line names no host.
func (l *residentList) logf(name string, level zapcore.Level, format string, args []any) {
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
func (l *residentList) oneFleet(r *resident) bool {
	l.mu.RLock()
	all := slices.Clone(l.all)
	l.mu.RUnlock()
	fleet := r.fleet()
	return !slices.ContainsFunc(all, func(other *resident) bool {
		return other != r && (fleet == "" || other.fleet() != fleet)
	})
}
