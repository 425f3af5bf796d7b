package nodetest

import (
	"strings"
	"sync"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// keptLines bounds a keptLog. The Raft engine may write to a fleet's log after the fleet has ended.
const keptLines = 200

// keptLog holds the last warnings of a fleet until its test has ended.
type keptLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *keptLog) logger() *zap.Logger {
	encoder := zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig())
	return zap.New(zapcore.NewCore(encoder, zapcore.AddSync(l), zapcore.WarnLevel))
}

func (l *keptLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines[max(len(l.lines)+1-keptLines, 0):], string(line))
	return len(line), nil
}

func (l *keptLog) showIfFailed(t testing.TB) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.Failed() && len(l.lines) > 0 {
		t.Logf("nodetest: warnings of the hosts and the client:\n%s", strings.Join(l.lines, ""))
	}
}
