package main

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// applying gives `apply` a file on standard input, and returns all that it prints.
func (f *tokenFleet) applying(file string, flags ...string) (string, int) {
	args := []string{"--addr", f.api, "--token-file", f.path("operator"), "apply", "-f", "-"}
	var out, errs bytes.Buffer
	exit := run(f.t.Context(), append(args, flags...), strings.NewReader(file), &out, &errs)
	return out.String() + errs.String(), exit
}

func (f *tokenFleet) apply(file string, flags ...string) string {
	f.t.Helper()
	out, exit := f.applying(file, flags...)
	require.Equal(f.t, exitOK, exit, out)
	return out
}

func (f *tokenFleet) export(flags ...string) string {
	f.t.Helper()
	out, _ := f.ok("export", flags...)
	return out
}

// refusesFile checks that neither a dry run nor a real one takes the file or changes anything.
func (f *tokenFleet) refusesFile(want, file string, flags ...string) {
	f.t.Helper()
	before := f.export()
	for _, dryRun := range []string{"--dry-run", "--dry-run=false"} {
		out, exit := f.applying(file, append(flags, dryRun)...)
		assert.Equal(f.t, exitRefused, exit, out)
		assert.Regexp(f.t, want, out)
	}
	require.Equal(f.t, before, f.export())
}

func TestExportAndApplyAreInverse(t *testing.T) { fleettest.Run(t, testExportAndApplyAreInverse) }

func testExportAndApplyAreInverse(t *testing.T) {
	raw, err := os.ReadFile("testdata/definitions.yaml")
	require.NoError(t, err)
	file, one, two := string(raw), openTokenFleet(t), openTokenFleet(t)
	empty := one.export()
	require.Equal(t, "queues: []\n", empty)

	planned := one.apply(file, "--dry-run")
	require.Equal(t, empty, one.export())
	made := one.apply(file)
	require.Equal(t, strings.Replace(planned, "dry run: 7 to create, 0 to change", "7 created, 0 changed", 1), made)
	require.Equal(t, file, one.export("--short"))

	exported := one.export()
	two.apply(exported)
	require.Equal(t, exported, two.export())
	for _, same := range []string{file, exported, one.export("--json")} {
		require.Equal(t, "0 created, 0 changed, 8 unchanged\n", two.apply(same))
	}

	two.ok("queue configure orders --mode log --retain-age 1h --ttl 5m")
	two.ok("queue pause orders")
	require.Equal(t, "0 created, 0 changed, 8 unchanged\n", two.apply(file), "what is left out stays")
	require.Equal(t, "change queue orders\n  mode: log → work\n  ttl: 5m → 0\n  retain_age: 1h → 0\n"+
		"0 created, 1 changed, 7 unchanged\n", two.apply(exported), "an export undoes changes, but no pause")
}

func TestApply(t *testing.T) { fleettest.Run(t, testApply) }

func testApply(t *testing.T) {
	fleet := openTokenFleet(t)
	for name, test := range map[string]func(*tokenFleet){
		"changes": testApplyChanges, "refusals": testApplyRefusals, "tokens": testApplyWithTokens,
		"uneven groups": testApplyMendsUnevenGroups, "at once": testApplyAtOnce,
	} {
		t.Run(name, func(t *testing.T) { test(fleet.in(t)) })
	}
}

func testApplyChanges(f *tokenFleet) {
	f.apply(`queues: [{name: a, groups: {name: g, dead_letter_queue: b, delays: 1s}}, {name: b, groups: {name: g}}]`)
	f.ok("send a early")
	// The way of dead letters turns around, which the file's own order would make a loop.
	require.Equal(f.t, `change queue a
  partitions: 1 → 2
  paused: false → true
change group a/g
  backoff: 1s → 1m
  backoff_cap: 30s → 1m
  delays: [1s] → []
  dead_letter_queue: b → ""
create group a/late
  start: latest
change group b/g
  dead_letter_queue: "" → a
1 created, 3 changed, 1 unchanged
`, f.apply(`queues:
- {name: b, groups: {name: g, dead_letter_queue: a}}
- name: a
  partitions: 2
  paused: true
  groups: [{name: g, start: latest, dead_letter_queue: "", delays: [], backoff: 1m}, {name: late, start: latest}]`))
	require.Equal(f.t, []string{"2"}, f.rows("partitions", "queue list --prefix a"))
	require.Equal(f.t, []string{"g 1", "late 0"}, f.rows("group unfinished", "group list a"))
	result, notes, _ := strings.Cut(f.apply("queues: {name: a, paused: false}", "--json"), "\n")
	require.JSONEq(f.t, `{"dry_run": false, "unchanged": 0, "changes": [{"action": "change", "kind": "queue",
		"tenant": "default", "queue": "a", "options": [{"option": "paused", "old": "true", "new": "false"}]}],
		"not_in_file": [{"kind": "group", "tenant": "default", "queue": "a", "group": "g"},
		{"kind": "group", "tenant": "default", "queue": "a", "group": "late"}]}`, result)
	require.Regexp(f.t, `^.*lacks group g of queue a.*\n.*lacks group late of queue a.*\n$`, notes)
	require.Len(f.t, f.rows("group", "group list a"), 2, "nothing is deleted")
}

func testApplyRefusals(f *tokenFleet) {
	f.apply(`queues: [{name: keyed, ordering: key, groups: {name: g, dead_letter_queue: wide}},
		{name: wide, partitions: 2}]`)
	chain := ""
	for i := range 9 {
		chain += fmt.Sprintf("{name: c%d, groups: {name: g, dead_letter_queue: c%d}}\n- ", i, i+1)
	}
	for queue, want := range map[string]string{
		"{name: keyed, ordering: none}":                             `\.ordering: queue keyed has ordering key`,
		"{name: wide, ordering: key}":                               `\.ordering: queue wide has ordering none`,
		"{name: keyed, partitions: 2}":                              `\.partitions: queue keyed has key order and 1`,
		"{name: wide, partitions: 1}":                               `\.partitions: queue wide has 2 partitions`,
		"{name: wide, replicas: 3}":                                 `\.replicas: the fleet has too few hosts`,
		"{name: x, replicas: 5}":                                    `\.replicas: the fleet has too few hosts`,
		"{name: x, dedup_window: 8d}":                               `\.dedup_window: 8d: write 1ms to 7d`,
		"{name: wide, max_bytes: 1kB}":                              `\.max_bytes: .* is below max_body_bytes`,
		"{name: wide, retain_age: 1d}":                              `\.retain_age: .* need mode log`,
		"{name: x, groups: {name: g, jitter: 101}}":                 `\.jitter: 101%: write 0 to 100%`,
		"{name: x, groups: {name: g, delays: 400d}}":                `\.delays: 400d: write 0 to 365d`,
		"{name: x, groups: {name: g, home: 3}}":                     `\.home: host 3 is not a full host`,
		"{name: wide, groups: {name: g, start: 'address:4'}}":       `\.start: an address belongs to one partition`,
		"{name: x, groups: {name: g, dead_letter_queue: y}}":        `"y" is neither in the file nor in the fleet`,
		"{name: wide, groups: {name: g, dead_letter_queue: keyed}}": `wide -> keyed -> wide`,
		chain + "{name: c9}":                                        `more than 8 dead-letter queues`,
	} {
		f.refusesFile("line 3: queues.*"+want, "queues:\n- name: first\n- "+queue)
	}
	f.refusesFile("line 2: .* already defined at line 1",
		"tenants: {name: default, queues: {name: x}}\nqueues: {name: x}")
	f.refusesFile("would have 2 queues, and its quota is 1: raise max_queues",
		"tenants: {name: small, max_queues: 1, queues: [{name: x}, {name: y}]}")
	f.refusesFile("raise max_partitions", "tenants: {name: small, max_partitions: 1, queues: {name: x, partitions: 2}}")
}

func testApplyWithTokens(f *tokenFleet) {
	f.apply("tenants: [{name: acme, max_queues: 9, max_leases: 7}, {name: other, queues: {name: secret}}]")
	require.Contains(f.t, f.apply("tenants: {name: acme, max_leases: 0}"),
		"change tenant acme\n  max_leases: 7 → 0\n0 c")
	admin := "--token-file=" + f.token("acme", "admin")
	require.Contains(f.t, f.apply("queues: {name: q}", admin), "create queue q of tenant acme\n")
	f.apply("tenants: {name: acme, queues: {name: q, ttl: 1h}}", admin)
	require.Equal(f.t, "queues:\n  - name: q\n    ttl: 1h\n", f.export("--short", admin))
	require.Equal(f.t, "tenants:\n  - name: acme\n    max_queues: 9\n    queues:\n      - name: q\n        ttl: 1h\n",
		f.export("--short", "--tenant", "acme"))
	require.Contains(f.t, f.apply(f.export(admin), "--tenant", "other"), "create queue q of tenant other\n")

	f.refusesFile("tenant other takes an operator's token", "queues: {name: r}\ntenants: {name: other}", admin)
	f.refusesFile("quotas take an operator's token", "tenants: {name: acme, max_queues: 0, queues: {name: r}}", admin)
	f.refusesFile("not the one that --tenant names", "tenants: {name: other}", "--tenant", "acme")
	f.refusesFile("NOT_PERMITTED", "queues: {name: r}", admin, "--tenant", "other")
	f.refusesFile("nosuch", "queues: {name: r}", "--tenant", "nosuch")
}

func testApplyMendsUnevenGroups(f *tokenFleet) {
	f.ok("queue create uneven --partitions 3")
	token, err := os.ReadFile(f.path("operator"))
	require.NoError(f.t, err)
	c, err := client.New(client.Options{Addrs: []string{f.api}, Token: string(token)})
	require.NoError(f.t, err)
	defer func() { require.NoError(f.t, c.Close(f.t.Context())) }()
	for p := range uint32(2) {
		_, err := c.CreateGroup(f.t.Context(), &tierqv1.CreateGroupRequest{
			Queue: "uneven", Name: "g", Partition: &p, Config: &tierqv1.GroupConfig{MaxAttempts: 3 + p}})
		require.NoError(f.t, err)
	}
	const file = "queues: {name: uneven, groups: {name: g, max_attempts: 3}}"
	require.Contains(f.t, f.apply(file), "  max_attempts: 4 in partition 1 → 3\n  partitions: 2 → 3\n")
	require.Equal(f.t, "0 created, 0 changed, 2 unchanged\n", f.apply(file))
}

func testApplyAtOnce(f *tokenFleet) {
	for _, file := range []string{
		"queues: {name: raced, ttl: 1h, groups: {name: g, lease: 1m}}",
		"queues: {name: raced, ttl: 2h, partitions: 2, groups: {name: g, lease: 2m}}",
	} {
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() {
				out, exit := f.applying(file)
				assert.Equal(f.t, exitOK, exit, out)
			})
		}
		callers.Wait()
		require.Equal(f.t, "0 created, 0 changed, 2 unchanged\n", f.apply(file))
	}
}

func TestDefinitionsOfASingleServerPinNoLayout(t *testing.T) {
	fleettest.Run(t, testDefinitionsOfASingleServerPinNoLayout)
}

func testDefinitionsOfASingleServerPinNoLayout(t *testing.T) {
	fleet := openTokenFleet(t)
	single := fleet.in(t)
	single.api = freeport.For(t)
	self := node.HostConfig{API: single.api, Raft: freeport.For(t), Peer: freeport.For(t)}
	n, err := node.Open(node.Config{Single: true, Data: t.TempDir(), Admin: "off", Hosts: []node.HostConfig{self}},
		node.Listeners{}, zap.NewNop())
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	require.NoError(t, n.AwaitReady(t.Context()))

	require.Contains(t, single.apply("queues: {name: q, replicas: 5}"), "line 1: queue q has the one replica")
	single.refusesFile("strict takes two copies", "queues: [{name: r}, {name: q, durability: strict}]")
	exported := single.export()
	require.NotContains(t, exported, "replicas")
	fleet.apply(exported)
	described, _ := fleet.ok("queue describe q")
	require.Contains(t, described, "witness")
	require.Equal(t, exported, fleet.export())
}
