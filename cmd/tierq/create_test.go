package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// A tenant's deploy script and its worker start again after an operator's changes.
func TestCreateAtEveryStart(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("tenant put shop")
	admin := f.token("shop", "admin")
	deploy := func() {
		f.ok("queue create q --partitions 2 --max-messages 9 --token-file", admin)
		f.ok("group create q g --backoff 2s --start latest --paused --token-file", admin)
	}
	deploy()
	f.ok("--tenant shop queue configure q --overflow drop-oldest --durability strict --mode log --ttl 1h")
	f.ok("--tenant shop queue pause q")
	f.ok("--tenant shop group configure q g --backoff-cap 5m --lease 1m")
	f.ok("--tenant shop group resume q g")
	deploy()
	require.Contains(t, f.refused("queue create q --ttl 2h --token-file", admin),
		"(--ttl is 1h, not 2h): change the queue with `tierq queue configure q`")
	require.Contains(t, f.refused("group create q g --lease 5s --token-file", admin),
		"(--lease is 1m, not 5s): change the group with `tierq group configure q g`")

	token, err := os.ReadFile(f.token("shop", "consume"))
	require.NoError(t, err)
	worker, err := client.New(client.Options{Addrs: []string{f.api}, Token: strings.TrimSpace(string(token))})
	require.NoError(t, err)
	defer func() { require.NoError(t, worker.Close(t.Context())) }()
	require.NoError(t, worker.EnsureQueue(t.Context(), "q", client.QueueSpec{Partitions: 2, MaxMessages: 9}))
	require.NoError(t, worker.EnsureGroup(t.Context(), "q", "g", client.GroupSpec{MaxAttempts: 5}))
	err = worker.EnsureGroup(t.Context(), "q", "g", client.GroupSpec{MaxAttempts: 6})
	require.True(t, code.Is(err, code.NotPermitted), "%v", err)
	require.ErrorContains(t, err, "max_attempts is 5, not 6")
}
