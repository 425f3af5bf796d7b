package engine

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestEngineLinesGoToTheOldestHostThatLogsThem(t *testing.T) {
	var l hostList
	open := func(level zap.AtomicLevel) (*openHost, *observer.ObservedLogs) {
		core, logs := observer.New(level)
		r := &openHost{log: zap.New(core)}
		l.add(r)
		return r, logs
	}
	l.add(&openHost{log: zap.NewNop()})
	first, warnings := open(zap.NewAtomicLevelAt(zap.WarnLevel))
	second, all := open(zap.NewAtomicLevelAt(zap.DebugLevel))
	l.logf("raft.x", zap.WarnLevel, "line %d", []any{1})
	l.logf("raft.x", zap.DebugLevel, "line %d", []any{2})
	l.remove(first)
	l.logf("raft.x", zap.WarnLevel, "line %d", []any{3})
	l.remove(second)
	l.logf("raft.x", zap.WarnLevel, "line %d", []any{4})

	lines := func(logs *observer.ObservedLogs) (lines []string) {
		for _, e := range logs.All() {
			lines = append(lines, e.LoggerName+" "+e.Message)
		}
		return lines
	}
	require.Equal(t, []string{"raft.x line 1"}, lines(warnings))
	require.Equal(t, []string{"raft.x line 2", "raft.x line 3"}, lines(all))
}
