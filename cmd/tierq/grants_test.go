package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// TestCommandsWithGrants has another role on each queue, and dead-letter queues that the token may not read.
func TestCommandsWithGrants(t *testing.T) { fleettest.Run(t, testCommandsWithGrants) }

func testCommandsWithGrants(t *testing.T) {
	f := openTokenFleet(t)
	for _, queue := range []string{"own", "mail", "orders", "payroll"} {
		f.ok("queue create", queue)
	}
	f.ok("group create own g --dead-letter-queue payroll")
	f.ok("group create own h --dead-letter-queue orders")
	token := "--token-file=" + f.limitedToken("default", "team", "admin:own,consume:mail,produce:orders")
	for _, line := range []string{
		"queue list", "queue describe orders", "queue describe own", "group configure own g --max-attempts 7",
		"dead list own --group g", "export",
	} {
		out, notes := f.ok(line, token)
		require.NotRegexp(t, "payroll|NOT_PERMITTED|--moved", out+notes, line)
	}
	require.Contains(t, f.refused("tenant describe", token), "without grants")
	require.Contains(t, f.refused("dead redrive own --group g --all", token), "role consume")
	f.ok("dead redrive own --group g --all --dead-letter-queue=", token)
	out, notes, _ := f.run("doctor", token)
	require.NotRegexp(t, "payroll|NOT_PERMITTED", out+notes)
	require.Contains(t, notes, "the token's grants")

	exported, notes := f.ok("export --short", token)
	require.Contains(t, notes, "leaves out 1 of 3 queues")
	changed := strings.Replace(exported, "max_attempts: 7", "max_attempts: 8", 1)
	file := func(old, with string) string {
		require.NoError(t, os.WriteFile(f.path("file"), []byte(strings.Replace(changed, old, with, 1)), 0o600))
		return f.path("file")
	}
	for _, wrong := range [][3]string{
		{"name: mail", "name: payroll", "grant admin:payroll"},
		{"queue: orders", "queue: mail", "grant produce:mail"},
		{"name: g", "name: new", "no dead-letter queue to keep"},
	} {
		require.Contains(t, f.refused("apply -f", file(wrong[0], wrong[1]), token), wrong[2])
	}
	out, _ = f.ok("export --short", token)
	require.Equal(t, exported, out)
	f.ok("apply -f", file("", ""), token)
	f.ok("apply -f", file("", ""))
	f.ok("apply -f", file("(hidden)", "payroll"), token)
	out, _ = f.ok("export --short")
	require.Regexp(t, `max_attempts: 8\s+dead_letter_queue: payroll`, out)
}
