package node

import (
	"sync"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest"
)

// testLog returns a logger that falls silent when the test has ended. A line to an ended test can panic.
func testLog(t testing.TB, level zapcore.Level) *zap.Logger {
	l := &endingLog{TB: t}
	t.Cleanup(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.ended = true
	})
	return zaptest.NewLogger(l, zaptest.Level(level))
}

type endingLog struct {
	testing.TB
	mu    sync.Mutex
	ended bool
}

func (l *endingLog) Logf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.ended {
		l.TB.Logf(format, args...)
	}
}
