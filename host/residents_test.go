package host

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestEngineLinesGoToTheOldestHostThatLogsThem(t *testing.T) {
	var l residentList
	open := func(level zap.AtomicLevel) (*resident, *observer.ObservedLogs) {
		core, logs := observer.New(level)
		r := &resident{log: zap.New(core)}
		l.add(r)
		return r, logs
	}
	l.add(&resident{log: zap.NewNop()})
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

// The test runs itself as a process that opens two hosts' crash files, closes the newer one, and panics.
func TestCrashFilePassesToAHostThatStays(t *testing.T) {
	if dir := os.Getenv("TIERQ_TEST_CRASH"); dir != "" {
		var h *RaftHost
		for _, name := range []string{"stays", "closes"} {
			h = &RaftHost{cfg: Config{DataDir: filepath.Join(dir, name)}, log: zap.NewNop()}
			require.NoError(t, os.Mkdir(h.cfg.DataDir, 0o700))
			_, err := h.openCrashFile()
			require.NoError(t, err)
		}
		h.closeCrashFile()
		panic("on purpose")
	}
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "TIERQ_TEST_CRASH="+dir)
	require.Error(t, cmd.Run())
	report, err := os.ReadFile(filepath.Join(dir, "stays", crashFile))
	require.NoError(t, err)
	require.Contains(t, string(report), "panic: on purpose")
}
