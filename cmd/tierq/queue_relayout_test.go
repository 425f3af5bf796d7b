package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node"
)

func TestLayoutFlagsAreChecked(t *testing.T) { fleettest.Run(t, testLayoutFlagsAreChecked) }

func testLayoutFlagsAreChecked(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	for line, want := range map[string]string{
		"queue configure q --replicas 4":                "--replicas 4 --witnesses 0 is not a valid layout",
		"queue configure q --replicas 3 --witnesses 1":  "is not a valid layout",
		"queue configure --all --witnesses 0":           "use --replicas 3",
		"queue configure q --all --replicas 3":          "a queue or --all",
		"queue configure --all --replicas 3 --ttl 1h":   "give --ttl in a command of its own",
		"queue configure q --dry-run --cancel --ttl 1h": "give --ttl in a command of its own",
		"queue configure --all --replicas 3 --tenant t": "leave --tenant out",
		"queue configure q --cancel --replicas 3":       "leave --replicas and --witnesses out",
		"host pause-repair 2":                           "give either --for DURATION",
		"host pause-repair 2 --for 1h --cancel":         "give either --for DURATION",
		"host pause-repair 2 --for 31d":                 "use 1s to 30d",
		"host pause-repair two --for 1h":                "tierq host list",
	} {
		_, errs, exit := s.run(strings.Fields(line)...)
		require.Equal(t, exitUsage, exit, "%s: %s", line, errs)
		require.Contains(t, errs, want, line)
	}
}

func TestChangeOfLayout(t *testing.T) { fleettest.Run(t, testChangeOfLayout) }

func testChangeOfLayout(t *testing.T) {
	f := openTokenFleetWith(t, node.ColdConfig{}, node.RoleFull)
	f.ok("tenant create shop")
	f.ok("token create shop --role admin --file", f.path("admin"))
	admin := "--token-file " + f.path("admin")
	f.ok("queue create shop/orders --replicas 2 --witnesses 1 --partitions 2")
	f.ok("queue create other --replicas 2 --witnesses 1")
	f.ok("send shop/orders --partition 0", strings.Repeat("x", 50_000))
	roles := func(queue string) string {
		out, _ := f.ok("queue describe " + queue)
		return strings.Repeat("f", strings.Count(out, " full ")) + strings.Repeat("w", strings.Count(out, " witness "))
	}

	forecast := f.rows("role replicas_added replicas_removed fits",
		"queue configure orders --replicas 3 --dry-run "+admin)
	require.Contains(t, forecast, "witness 0 2 true")
	_, said := f.ok("queue configure --all --replicas 3 --dry-run")
	require.Regexp(t, `another layout: 2; partitions to change: 3; to copy: (49|5\d) KiB`, said)
	require.Contains(t, f.refused("queue configure shop/orders --replicas 5 --ttl 1h"), "NO_PLACEMENT")
	options, _ := f.ok("queue configure shop/orders --json")
	require.Contains(t, options, `"version":1`, "a refused layout leaves the options too")
	require.Equal(t, "ffffww", roles("shop/orders"))

	require.Contains(t, f.refused("queue configure --all --replicas 3 "+admin), "operator")
	require.Contains(t, f.refused("host pause-repair 1 --for 1h "+admin), "operator")
	require.Contains(t, f.refused("queue configure other --replicas 3 "+admin), "UNKNOWN_QUEUE")
	_, said = f.ok("queue configure orders --replicas 3 " + admin)
	require.Contains(t, said, "every partition has its layout")
	require.Equal(t, []string{"ffffff", "ffw"}, []string{roles("shop/orders"), roles("other")})
	_, said = f.ok("queue configure shop/orders --cancel")
	require.Contains(t, said, "keeps its layout of 3")
	require.Contains(t, f.refused("queue create shop/orders --replicas 2 --witnesses 1"),
		"`tierq queue configure orders --replicas 2 --tenant shop`")

	require.Contains(t, f.apply("queues: {name: other, replicas: 3}"), "replicas: 2 → 3")
	f.ok("queue configure other --replicas 3")
	require.Equal(t, "fff", roles("other"))

	f.ok("queue configure --all --witnesses 1")
	f.ok("queue create later")
	require.Equal(t, []string{"ffffww", "ffw", "ffw"}, []string{roles("shop/orders"), roles("other"), roles("later")})

	_, said = f.ok("host pause-repair 2 --for 2h")
	require.Contains(t, said, "automatic repair is off")
	require.Contains(t, f.rows("host repair", "host list"), "2 paused")
	require.Contains(t, f.refused("host pause-repair 9 --for 1h"), "UNKNOWN_HOST")
}
