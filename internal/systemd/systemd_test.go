package systemd

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func listen(t *testing.T) (Manager, func() string) {
	t.Chdir(t.TempDir()) // The whole path may be too long for a socket.
	conn, err := net.ListenPacket("unixgram", "notify")
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return "notify", func() string {
		message := make([]byte, 1<<16)
		n, _, err := conn.ReadFrom(message)
		require.NoError(t, err)
		return string(message[:n])
	}
}

func TestNotifications(t *testing.T) {
	m, next := listen(t)
	require.NoError(t, m.Ready("Serving"))
	require.Equal(t, "READY=1\nSTATUS=Serving\n", next())
	require.NoError(t, m.Stopping("Stopping", 2*time.Second))
	require.Equal(t, "STOPPING=1\nEXTEND_TIMEOUT_USEC=2000000\nSTATUS=Stopping\n", next())
	require.NoError(t, m.Status("a\nREADY=1\x1b\x00"))
	require.Equal(t, "STATUS=a READY=1  \n", next())
	require.NoError(t, m.Status(strings.Repeat("𝄞", 5000)))
	require.Less(t, len(next()), 4096)

	require.NoError(t, Manager("").Ready(""))
	require.ErrorContains(t, Manager("missing").Ready(""), "missing")
}

func TestManagerThatDoesNotReadBlocksNothing(t *testing.T) {
	m, _ := listen(t)
	var err error
	for err == nil {
		err = m.Status("unread")
	}
	require.Error(t, m.Stopping("", time.Second))
}

func TestPriorities(t *testing.T) {
	create := func(name string) *os.File {
		f, err := os.Create(filepath.Join(t.TempDir(), name))
		require.NoError(t, err)
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	journal, redirected := create("journal"), create("redirected")
	var stat syscall.Stat_t
	require.NoError(t, syscall.Stat(journal.Name(), &stat))
	t.Setenv("JOURNAL_STREAM", fmt.Sprintf("%d:%d", stat.Dev, stat.Ino))
	var out bytes.Buffer
	require.Same(t, &out, Priorities(&out, redirected))

	w := Priorities(&out, journal)
	for line, want := range map[string]string{
		`{"level":"debug"}`: "<7>", `{"level":"info","msg":"level=ERROR"}`: "<6>", `{"level":"warn"}`: "<4>",
		`{"level":"error"}`: "<3>", `{"level":"panic"}`: "<2>", `a job says {"level":"error"}`: "",
	} {
		out.Reset()
		n, err := fmt.Fprint(w, line)
		require.NoError(t, err)
		require.Equal(t, len(line), n)
		require.Equal(t, want+line, out.String())
	}
	for _, h := range []slog.Handler{slog.NewTextHandler(w, nil), slog.NewJSONHandler(w, nil)} {
		out.Reset()
		slog.New(h).Warn("late", "level", "ERROR")
		require.Regexp(t, "^<4>.*late", out.String())
	}
}
