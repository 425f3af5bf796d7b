package node

import (
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/systemd"
)

func TestProcsFollowAResize(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	t.Setenv("GOMAXPROCS", "")
	runtime.SetDefaultGOMAXPROCS()
	want := max(runtime.GOMAXPROCS(0), 4)
	runtime.GOMAXPROCS(want + 1)
	var cores atomic.Int64
	defer followCores(func() float64 { return float64(cores.Load()) }, time.Millisecond)()
	cores.Add(1)
	require.Eventually(t, func() bool { return runtime.GOMAXPROCS(0) == want }, time.Minute, time.Millisecond)
}

// TestEmbeddedHostDoesNotNotify: the socket belongs to the program, which knows when it is ready.
func TestEmbeddedHostDoesNotNotify(t *testing.T) {
	t.Chdir(t.TempDir()) // The whole path may be too long for a socket.
	conn, err := net.ListenPacket("unixgram", "notify")
	require.NoError(t, err)
	defer conn.Close()
	t.Setenv("NOTIFY_SOCKET", "notify")
	t.Setenv("GOMAXPROCS", "1") // The two variables keep Run from tuning this process.
	t.Setenv("GOGC", "100")

	require.Error(t, Run(t.Context(), Config{}, nil))
	require.NoError(t, systemd.FromEnv().Status("The program's own"))
	require.Error(t, RunService(t.Context(), t.Context(), Config{}, nil))
	for _, want := range []string{"STATUS=The program's own\n", "STATUS=Opening the data directory\n"} {
		message := make([]byte, 100)
		n, _, err := conn.ReadFrom(message)
		require.NoError(t, err)
		require.Equal(t, want, string(message[:n]))
	}
}
