//go:build linux && integration

package fault

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestFaultSingleServerGrows begins with one server and a backlog, lets the other hosts join, and replicates under
// load. The first server is then killed for good, and the others have all that was ever acknowledged.
func TestFaultSingleServerGrows(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	t.Run("a full host and a witness join with tokens", func(t *testing.T) {
		singleServerGrows(t, "witness", joinWithTokens)
	})
	t.Run("two full hosts join by the list", func(t *testing.T) { singleServerGrows(t, "full", joinByList) })
}

func singleServerGrows(t *testing.T, third string, join func(*rig.Fleet)) {
	t.Parallel()
	f := rig.LayFleet(t, 1, 0)
	first := f.Hosts[0]
	first.Flags = []string{"--single", "--data", first.Dir, "--api", first.API, "--admin", first.Admin}
	first.Restart()
	c := f.Client(client.Options{})
	for _, name := range []string{"backlog", "live"} {
		f.CreateQueue(c, name, nil)
		f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "workers"})
	}
	backlog := fillBacklog(t, c, "backlog")
	require.Contains(t, f.Command(first, "doctor"), "data_copies=1")
	require.Contains(t, f.Command(first, "send", "live", "x", "--json"), `"data_copies":1`)
	f.Command(first, "receive", "live", "--group", "workers", "--ack")

	f.LayHost("full")
	f.LayHost(third)
	live := account.New()
	stopConsumers := account.Consume(f, live, "live", "workers", 2, ackAll)
	stopPublisher := account.PublishAt(t, f.Client(client.Options{PublishTimeout: 2 * rig.ReadyWithin}), live, "live",
		500)
	account.AwaitAcks(t, live, 200)
	first.Kill()
	first.Restart()
	account.AwaitAcks(t, live, 200)

	join(f)
	require.Contains(t, f.Command(first, "doctor"), "run `tierq replicate`")
	require.Contains(t, f.Command(first, "replicate"), "backlog")
	account.AwaitAcks(t, live, 200)
	f.AwaitTwoCopies("live")

	first.Kill()
	first.Gone = true
	require.NoError(t, os.RemoveAll(first.Dir))
	account.AwaitProgress(t, live, 200)
	stopPublisher()
	stopBacklog := account.Consume(f, backlog, "backlog", "workers", 1, ackAll)
	f.AwaitFinished("live", "workers", 2*rig.ReadyWithin)
	f.AwaitFinished("backlog", "workers", 2*rig.ReadyWithin)
	stopConsumers()
	stopBacklog()
	for name, a := range map[string]*account.Account{"live": live, "backlog": backlog} {
		s := a.VerifyPart(t, name)
		require.Zero(t, s.Refused+s.Unknown+s.Lost)
	}
	f.Command(f.Host(2), "tenant", "put", "later") // The catalog has survived too.
}

func ackAll(*client.Delivery) (account.Ending, error) { return account.Acked, nil }

// fillBacklog publishes a state that is too large to be streamed, so the second replica fetches it.
func fillBacklog(t *testing.T, c *client.Client, queue string) *account.Account {
	a, body := account.New(), bytes.Repeat([]byte("backlog "), 1024)
	var answers sync.WaitGroup
	for id := uint64(1); id <= 3000; id++ {
		account.PublishOne(c, a, queue, id, body, &answers)
		if id%250 == 0 {
			answers.Wait()
		}
	}
	acknowledged, _ := a.Counts()
	require.Equal(t, 3000, acknowledged)
	return a
}

// joinWithTokens takes the other hosts in while the single server runs on.
func joinWithTokens(f *rig.Fleet) {
	first := f.Hosts[0]
	var listed struct{ Raft, Peer string }
	require.NoError(f.T, json.Unmarshal([]byte(f.Command(first, "host", "list", "--json")), &[]any{&listed}))
	first.Raft, first.Peer = listed.Raft, listed.Peer
	for _, h := range f.Hosts[1:] {
		token := filepath.Join(f.T.TempDir(), "token")
		require.NoError(f.T, os.WriteFile(h.Config, []byte(f.YAML(h)), 0o600))
		f.Command(first, "host", "token", "--file", token)
		f.Command(first, "host", "join", "--config", h.Config, "--token-file", token)
		h.Restart()
	}
}

// joinByList restarts the single server with the whole list, and other ports between the hosts.
func joinByList(f *rig.Fleet) {
	f.Hosts[0].Stop()
	f.Hosts[0].Flags = nil
	for _, h := range f.Hosts {
		require.NoError(f.T, os.WriteFile(h.Config, []byte(f.YAML(h)), 0o600))
		h.Restart()
	}
}
