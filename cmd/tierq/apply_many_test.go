package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node"
)

// The file has more partitions than a tenant may have below catalog.LevelCold, and more groups than a host may run.
func TestApplyOfManyQueues(t *testing.T) { fleettest.Run(t, testApplyOfManyQueues) }

func testApplyOfManyQueues(t *testing.T) {
	f := openTokenFleetWith(t, node.ColdConfig{Above: 1, MaxRunning: 16})
	f.ok("tenant put acme")
	require.Eventually(t, func() bool {
		out, _ := f.ok("tenant list")
		return strings.Contains(out, "16384")
	}, time.Minute, 50*time.Millisecond, "the catalog reaches its newest level")

	var file strings.Builder
	file.WriteString("tenants:\n")
	for _, tenant := range []string{"acme", "new"} {
		fmt.Fprintf(&file, "- name: %s\n  queues:\n", tenant)
		for i := range 10 {
			fmt.Fprintf(&file, "  - {name: used-%d, groups: {name: g, dead_letter_queue: idle-%[1]d}}\n", i)
		}
		for i := range 260 {
			fmt.Fprintf(&file, "  - {name: idle-%d, partitions: 2}\n", i)
		}
	}
	require.Contains(t, f.apply(file.String()), "561 created, 0 changed, 1 unchanged\n")
	require.Equal(t, "0 created, 0 changed, 562 unchanged\n", f.apply(file.String()))

	out, exit := f.applying("tenants: {name: acme, max_partitions: 530, queues: {name: more}}")
	require.Equal(t, exitRefused, exit)
	require.Contains(t, out, "would have 531 partitions, and its quota is 530")
	f.ok("shard verify idle-0 --tenant acme")
}
