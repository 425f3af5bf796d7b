package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// A tenant's deploy script and its worker start again after an operator's changes.
func TestCreateAtEveryStart(t *testing.T) { fleettest.Run(t, testCreateAtEveryStart) }

func testCreateAtEveryStart(t *testing.T) {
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
		"(--ttl is 1h, not 2h): change the queue with `tierq queue configure q --ttl 2h0m0s --tenant shop`")
	require.Contains(t, f.refused("group create q g --lease 5s --token-file", admin),
		"(--lease is 1m, not 5s): change the group with `tierq group configure q g --lease 5s --tenant shop`")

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

func TestANamedOptionEndsWhatOverridesIt(t *testing.T) {
	fleettest.Run(t, testANamedOptionEndsWhatOverridesIt)
}

func testANamedOptionEndsWhatOverridesIt(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("queue create q --partitions 2")
	f.ok("group create q g")
	token, err := os.ReadFile(f.path("operator"))
	require.NoError(t, err)
	c, err := client.New(client.Options{Addrs: []string{f.api}, Token: strings.TrimSpace(string(token))})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close(t.Context())) }()

	// The named values are the defaults, so only the overriding options differ.
	const named = "q g --max-attempts 5 --backoff 1s"
	for front, change := range map[string]func(){
		"EnsureGroup": func() {
			spec := client.GroupSpec{MaxAttempts: 5, Backoff: time.Second}
			require.NoError(t, c.EnsureGroup(t.Context(), "q", "g", spec))
		},
		"configure": func() {
			_, notes := f.ok("group configure " + named)
			require.Equal(t, "tierq: --delays is cleared, because it would override --backoff\n"+
				"tierq: --unlimited-attempts is cleared, because it would override --max-attempts\n", notes)
		},
		"apply": func() {
			require.Contains(t, f.apply("queues: [{name: q, groups: [{name: g, max_attempts: 5, backoff: 1s}]}]"),
				"  delays: [1m] → []\n  unlimited_attempts: true → false\n")
		},
	} {
		f.ok("group configure q g --unlimited-attempts --delays 1m")
		require.Contains(t, f.apply(f.export()), "0 changed", "an export names both options")
		f.ok("group create " + named + " --unlimited-attempts --delays 1m")
		require.Contains(t, f.refused("group create "+named),
			"(--delays is set and overrides --backoff; --unlimited-attempts is set and overrides --max-attempts)")
		change()
		groups, err := c.ListGroups(t.Context(), "q")
		require.NoError(t, err)
		require.Len(t, groups[0].Partitions, 2)
		for _, g := range groups[0].Partitions {
			require.False(t, g.Config.UnlimitedAttempts, front)
			require.Empty(t, g.Config.DelaysMs, front)
		}
		f.ok("group create " + named)
	}

	err = c.EnsureQueue(t.Context(), "q", client.QueueSpec{RetainAge: time.Hour})
	require.ErrorContains(t, err, "need Mode log", "a queue refuses an option that would have no effect")
}
