package main

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStatCPU(t *testing.T) {
	used, err := statCPU("7 (a) b) S 1 7 7 0 -1 4194304 90 0 0 0 100 20 3 4 20 0 1 0")
	require.NoError(t, err)
	require.Equal(t, 1270*time.Millisecond, used)
	_, err = statCPU("7 (a) S")
	require.Error(t, err)
}

func TestServersEndTogether(t *testing.T) {
	s, err := newServers(t.Context(), t.TempDir())
	require.NoError(t, err)
	require.NoError(t, s.run("waiter", nil, "tail", "-f", "/dev/null"))
	require.NoError(t, s.run("node", nil, "sh", "-c", "echo no room; exit 3"))
	s.running.Wait()
	require.EqualError(t, context.Cause(s.ctx), `node ended (exit status 3): "no room"`)
	require.ErrorIs(t, syscall.Kill(s.pids[0], 0), syscall.ESRCH)
	s.close()
	require.NoDirExists(t, s.dir)
}
