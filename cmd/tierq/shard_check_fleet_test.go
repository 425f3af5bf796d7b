package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// Both hosts are asked, so one of them forwards each call.
func TestShardCheckKeepsTenantsApart(t *testing.T) {
	fleettest.Run(t, testShardCheckKeepsTenantsApart)
}

func testShardCheckKeepsTenantsApart(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("tenant put acme")
	f.ok("queue create orders --partitions 2 --tenant acme")
	f.ok("send orders secret --tenant acme")
	admin, consumer, stranger := f.token("acme", "admin"), f.token("acme", "consume"), f.token("default", "admin")
	for _, n := range f.hosts.Nodes[:2] {
		f.api = n.APIAddr().String()
		f.await(`(?s)\n0 +\d+ +\d+ +equal.*\n1 +\d+ +\d+ +equal`, "shard check orders --tenant acme")
		require.Equal(t, []string{"ok equal", "ok equal"},
			f.rows("standing outcome", "shard digest orders/1 --token-file", admin))
		out, errs := f.ok("shard diff orders --json --token-file", admin)
		require.Equal(t, "[]\n", out)
		require.Contains(t, errs, "orders/1: no difference is on record")

		require.Contains(t, f.refused("shard check orders/2 --tenant acme"), "UNKNOWN_PARTITION")
		require.Contains(t, f.refused("shard check orders --token-file", admin), "NOT_PERMITTED")
		require.Contains(t, f.refused("shard diff orders --token-file", consumer), "NOT_PERMITTED")
		require.Contains(t, f.refused("shard diff orders --token-file", stranger), "UNKNOWN_QUEUE")
	}
}
