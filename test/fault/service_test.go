//go:build linux && integration

package fault

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
)

// manager stands in for systemd's socket of notifications.
type manager struct {
	t    *testing.T
	conn net.PacketConn
}

// manage makes the next starts of a host report to a new manager.
func manage(t *testing.T, h *rig.Host) *manager {
	conn, err := net.ListenPacket("unixgram", "@tierq-notify-"+h.Admin)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	h.Within = []string{"env", "--default-signal=HUP", "NOTIFY_SOCKET=" + conn.LocalAddr().String()}
	return &manager{t, conn}
}

// await reads up to a notification with a text. No other one may say that the host is ready.
func (m *manager) await(text string) string {
	m.t.Helper()
	require.NoError(m.t, m.conn.SetReadDeadline(time.Now().Add(rig.ReadyWithin)))
	for buffer := make([]byte, 4096); ; {
		n, _, err := m.conn.ReadFrom(buffer)
		require.NoError(m.t, err, "no notification has %q", text)
		if message := string(buffer[:n]); strings.Contains(message, text) {
			return message
		}
		require.NotContains(m.t, string(buffer[:n]), "READY=1")
	}
}

func TestFaultServiceOfAFleet(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.LayFleet(t, 2, 1)
	first := f.Hosts[0]
	first.Configure("stop: {wait_for_copy: 1h}\n")
	var managers []*manager
	for _, h := range f.Hosts {
		managers = append(managers, manage(t, h))
	}
	first.Start()
	managers[0].await("STATUS=Not ready: the fleet is not formed yet")
	f.Hosts[1].Start()
	f.Hosts[2].Start()
	for i, h := range f.Hosts {
		managers[i].await("READY=1")
		require.NoError(t, h.Ready(), "host %d", h.ID)
	}
	f.Command(first, "queue", "create", "q", "--partitions", "4")
	f.Command(first, "send", "q", "hello")

	require.Zero(t, first.EndedBy(func() { first.Signal(syscall.SIGHUP) }))
	require.Contains(t, managers[0].await("STOPPING=1"), "EXTEND_TIMEOUT_USEC=3630000000\n")
	require.Contains(t, rig.Tail(first.Log, 1000), "host-stops")

	// A host that boots alone is not ready, and a stop ends its wait.
	f.Hosts[1].Kill()
	f.Hosts[2].Kill()
	first.Start()
	for range 10 {
		managers[0].await("STATUS=Not ready: ")
	}
	first.Stop()
	managers[0].await("STOPPING=1")
}

func TestFaultServiceOfASingleServer(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	h := rig.LayFleet(t, 1, 0).Hosts[0]
	h.Flags = []string{"--single", "--data", h.Dir, "--api", h.API, "--admin", h.Admin}
	m := manage(t, h)
	h.Start()
	m.await("READY=1")
	h.Fleet.Command(h, "queue", "create", "q", "--partitions", "64")
	h.Kill()
	h.Start()
	m.await("READY=1")
	require.NoError(t, h.Ready())
	require.EqualValues(t, 64, h.Series("tierq_replicas"), "a ready host runs all of its partitions")
}

func TestFaultJournalPriorities(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	h := rig.LayFleet(t, 1, 0).Hosts[0]
	h.Flags = []string{"--single", "--data", h.Dir, "--api", h.API, "--admin", h.Admin}
	require.NoError(t, os.WriteFile(h.Log, nil, 0o600))
	var stat syscall.Stat_t
	require.NoError(t, syscall.Stat(h.Log, &stat))
	h.Within = []string{"env", fmt.Sprintf("JOURNAL_STREAM=%d:%d", stat.Dev, stat.Ino)}
	h.Restart()
	h.Stop()
	require.Regexp(t, `(?m)^<6>\{"level":"info".*host-serves`, rig.Tail(h.Log, 1000))

	h.Configure("unknown: 1\n")
	log, err := os.OpenFile(h.Log, os.O_APPEND|os.O_WRONLY, 0)
	require.NoError(t, err)
	defer log.Close()
	cmd := exec.Command(rig.Program(t), "serve", "--config", h.Config)
	cmd.Env, cmd.Stderr = h.Within[1:], log
	require.Error(t, cmd.Run())
	require.Regexp(t, `(?m)^<3>tierq: .*unknown`, rig.Tail(h.Log, 1000))
}
