package node

import (
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
)

// TestProbesAnswerWhileAReplicaIsLocked holds the lock that an install or a stalled commit holds while the disk hangs.
func TestProbesAnswerWhileAReplicaIsLocked(t *testing.T) {
	fleettest.Real(t, "a wait for a mutex stops the fake clock")
	cfg, err := SingleOptions{Data: t.TempDir(), API: anyLoopbackPort}.Config()
	require.NoError(t, err)
	n, err := Open(cfg, Listeners{}, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	require.NoError(t, n.AwaitReady(t.Context()))
	shard := createWhenLed(t, t.Context(), n, "q").Partitions[0].Shard
	fleettest.Await(t, func() bool { return n.member.Local(shard) != nil && n.ready() == nil }, "the replica serves")
	reader, _ := n.raft.Reader(shard)

	locked, disk := make(chan struct{}), make(chan struct{})
	var install sync.WaitGroup
	install.Go(func() {
		_ = reader.(*queue.QueueStateMachine).ReloadAfter(func() error { close(locked); <-disk; return nil })
	})
	resume := sync.OnceFunc(func() { close(disk); install.Wait() })
	defer resume()
	<-locked

	admin, prober := "http://"+n.AdminAddr().String(), http.Client{Timeout: 30 * time.Second}
	defer prober.CloseIdleConnections()
	get := func(url string) string {
		answer, err := prober.Get(url)
		require.NoError(t, err)
		defer answer.Body.Close()
		body, err := io.ReadAll(answer.Body)
		require.NoError(t, err)
		return string(body)
	}
	require.Contains(t, get(admin+"/readyz"), "check its data disk")
	require.Equal(t, "not serving\n", get("http://"+n.APIAddr().String()+"/health"))
	for range 2 {
		page := get(admin + "/metrics")
		require.Contains(t, page, `tierq_scrape_incomplete{part="partitions"} 1`)
		for _, name := range []string{"tierq_host_uptime_seconds", "tierq_store_stalled", "tierq_wal_live_bytes"} {
			require.Contains(t, page, "\n"+name+" ")
		}
	}

	resume()
	fleettest.Await(t, func() bool { return get(admin+"/readyz") == "ok\n" }, "the host is ready again")
}
