//go:build linux

package fault

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// TestFaultSingleServerGrows begins with one server and a backlog, lets the other hosts join, and replicates under
// load. The first server is then killed for good, and the others have all that was ever acknowledged.
func TestFaultSingleServerGrows(t *testing.T) {
	needsProcesses(t)
	t.Parallel()
	t.Run("a full host and a witness join with tokens", func(t *testing.T) {
		singleServerGrows(t, "witness", (*fleet).joinWithTokens)
	})
	t.Run("two full hosts join by the list", func(t *testing.T) { singleServerGrows(t, "full", (*fleet).joinByList) })
}

func singleServerGrows(t *testing.T, third string, join func(*fleet)) {
	t.Parallel()
	f := layFleet(t, 1, 0)
	first := f.hosts[0]
	first.flags = []string{"--single", "--data", first.dir, "--api", first.api, "--admin", first.admin}
	first.restart()
	c := f.client(client.Options{})
	for _, name := range []string{"backlog", "live"} {
		f.createQueue(c, name, nil)
		f.createGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "workers"})
	}
	backlog := fillBacklog(t, c, "backlog")
	require.Contains(t, f.command(first, "doctor"), "data_copies=1")
	require.Contains(t, f.command(first, "send", "live", "x", "--json"), `"data_copies":1`)
	f.command(first, "receive", "live", "--group", "workers", "--ack")

	f.layHost("full")
	f.layHost(third)
	live := newAccount()
	stopConsumers := consume(f, live, "live", "workers", 2, ackAll)
	stopPublisher := publishAt(t, f.client(client.Options{PublishTimeout: 2 * readyWithin}), live, "live", 500)
	awaitAcks(t, live, 200)
	first.kill()
	first.restart()
	awaitAcks(t, live, 200)

	join(f)
	require.Contains(t, f.command(first, "doctor"), "run `tierq replicate`")
	require.Contains(t, f.command(first, "replicate"), "backlog")
	awaitAcks(t, live, 200)
	f.awaitTwoCopies("live")

	first.kill()
	first.gone = true
	require.NoError(t, os.RemoveAll(first.dir))
	awaitProgress(t, live, 200)
	stopPublisher()
	stopBacklog := consume(f, backlog, "backlog", "workers", 1, ackAll)
	f.awaitFinished("live", "workers", 2*readyWithin)
	f.awaitFinished("backlog", "workers", 2*readyWithin)
	stopConsumers()
	stopBacklog()
	for name, a := range map[string]*account{"live": live, "backlog": backlog} {
		s := a.verifyPart(t, name)
		require.Zero(t, s.refused+s.unknown+s.lost)
	}
	f.command(f.host(2), "tenant", "put", "later") // The catalog has survived too.
}

func ackAll(*client.Delivery) (ending, error) { return acked, nil }

// fillBacklog publishes a state that is too large to be streamed, so the second replica fetches it.
func fillBacklog(t *testing.T, c *client.Client, queue string) *account {
	a, body := newAccount(), bytes.Repeat([]byte("backlog "), 1024)
	var answers sync.WaitGroup
	for id := uint64(1); id <= 3000; id++ {
		publishOne(c, a, queue, id, body, &answers)
		if id%250 == 0 {
			answers.Wait()
		}
	}
	acknowledged, _ := a.counts()
	require.Equal(t, 3000, acknowledged)
	return a
}

// command runs a command against a host, and returns what it printed.
func (f *fleet) command(at *host, args ...string) string {
	f.t.Helper()
	r := cli(f.t, 5*time.Minute, nil, append(args, "--addr", at.api, "--timeout", "3m")...)
	require.Zero(f.t, r.exit, "tierq %v: %s%s", args, r.stdout, r.stderr)
	return r.stdout
}

// joinWithTokens takes the other hosts in while the single server runs on.
func (f *fleet) joinWithTokens() {
	first := f.hosts[0]
	var listed struct{ Raft, Peer string }
	require.NoError(f.t, json.Unmarshal([]byte(f.command(first, "host", "list", "--json")), &[]any{&listed}))
	first.raft, first.peer = listed.Raft, listed.Peer
	for _, h := range f.hosts[1:] {
		token := filepath.Join(f.t.TempDir(), "token")
		require.NoError(f.t, os.WriteFile(h.config, []byte(f.yaml(h)), 0o600))
		f.command(first, "host", "token", "--file", token)
		f.command(first, "host", "join", "--config", h.config, "--token-file", token)
		h.restart()
	}
}

// joinByList restarts the single server with the whole list, and other ports between the hosts.
func (f *fleet) joinByList() {
	f.hosts[0].stop()
	f.hosts[0].flags = nil
	for _, h := range f.hosts {
		require.NoError(f.t, os.WriteFile(h.config, []byte(f.yaml(h)), 0o600))
		h.restart()
	}
}
