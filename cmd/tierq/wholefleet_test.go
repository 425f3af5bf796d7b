package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/swarm"
)

// digests hashes each partition of a backup. A restore begins a new life of a shard, so it changes the records that
// hold epochs, homes and indexes. All records of messages count, byte for byte (queue/FORMAT.md#keys-and-values).
func (f *tokenFleet) digests(dir string) map[string]string {
	const message, parked, delayed, dedup, groupName, retry, dead = 0x02, 0x03, 0x04, 0x07, 0x0a, 0x0c, 0x0e
	digests := map[string]string{}
	for _, row := range f.rows("file tenant queue partition", "snapshot verify", dir) {
		file, partition, _ := strings.Cut(row, " ")
		stream, err := os.Open(filepath.Join(dir, file))
		require.NoError(f.t, err)
		var records []string
		_, _, err = swarm.Verify(stream, func(key, value []byte) error {
			switch key[0] {
			case message, parked: // housekeeping may park a message at any time
				records = append(records, fmt.Sprintf("message %x %x", key[1:], value))
			case delayed, dedup, groupName, retry, dead:
				records = append(records, fmt.Sprintf("%x %x", key, value))
			}
			return nil
		})
		require.NoError(f.t, err)
		require.NoError(f.t, stream.Close())
		require.NotEmpty(f.t, records, partition)
		slices.Sort(records)
		digests[partition] = fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, records)))
	}
	return digests
}

func (f *tokenFleet) stats(queue string) (status int, body string) {
	c := http.Client{Transport: &http.Transport{DialContext: network.DialHTTP, DisableKeepAlives: true}}
	res, err := c.Get("http://" + f.admin + "/stats?queue=" + queue)
	require.NoError(f.t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	require.NoError(f.t, err)
	return res.StatusCode, string(b)
}

// restoreUnchecked restores a queue as an older program does, which leaves the quotas to the hosts.
func (f *tokenFleet) restoreUnchecked(tenant, queue, dir string) error {
	a, flags := &cli.App{}, pflag.NewFlagSet("", pflag.ContinueOnError)
	a.RegisterFlags(flags)
	require.NoError(f.t, flags.Parse([]string{"--addr", f.api, "--token-file", f.path("operator"), "--tenant", tenant}))
	return a.WithRetryingClient(f.t.Context(), func(ctx context.Context, c *client.Client) error {
		_, err := backup.Restore(ctx, c, dir, backup.RestoreOptions{Queue: queue})
		return err
	})
}

// TestWholeFleet has three tenants with a queue of one name, and a tenant without queues.
func TestWholeFleet(t *testing.T) { fleettest.Run(t, testWholeFleet) }

func testWholeFleet(t *testing.T) {
	f := openTokenFleet(t)
	tenants := []string{"a", "b", "default"}
	f.ok("tenant put a --publish-rate 5000")
	f.ok("tenant put b")
	f.ok("tenant put default --max-queues 9")
	f.ok("tenant put idle --max-queues 7")
	for _, tenant := range tenants {
		f.ok("queue create orders --tenant", tenant)
		f.ok("group create orders g --lease 10m --tenant", tenant)
		f.ok("group create orders audit --tenant", tenant)
		f.ok("send orders broken --tenant", tenant)
		f.reject(tenant, "orders")
		f.ok("send orders --key k --header h=v --dedup-id one --tenant", tenant, "for-"+tenant)
		f.ok("send orders later --delay 1h --tenant", tenant)
	}
	f.ok("queue create wide --partitions 2 --max-messages 1 --tenant b")
	f.ok("send wide zero --partition 0 --tenant b")
	f.ok("send wide one --partition 1 --tenant b")
	f.ok("tenant put b --max-queues 1 --max-bytes 10 --max-partitions 2 --max-groups 1") // b is above all of them
	saved := f.path("backup")
	_, notes := f.ok("snapshot save --all", saved)

	t.Run("restore into an empty fleet", func(t *testing.T) {
		f, empty := f.in(t), openTokenFleet(t)
		require.Len(t, f.rows("file", "snapshot verify", saved), 5)
		require.Contains(t, notes, "tokens are not saved")
		require.Equal(t, []string{"a,b,default,idle"}, f.rows("tenants", "snapshot list", saved))

		_, notes := empty.ok("snapshot restore", saved)
		require.Contains(t, notes, "tierq token create a")
		require.Contains(t, notes, "warning: tenant b comes back with 2 queues, above its quota of 1")
		empty.ok("snapshot save --all", empty.path("backup"))
		want := f.digests(saved)
		require.Equal(t, want, empty.digests(empty.path("backup")))
		require.NotEqual(t, want["a orders 0"], want["b orders 0"])
		const quotas = "tenant queues max_queues publish_rate max_bytes max_partitions max_groups"
		require.Equal(t, f.rows(quotas, "tenant list"), empty.rows(quotas, "tenant list"))
		for _, tenant := range tenants {
			const counts, list = "group unfinished dead acked", "group list orders --tenant"
			require.Equal(t, f.rows(counts, list, tenant), empty.rows(counts, list, tenant))
			empty.ok("shard digest orders --wait --tenant", tenant)
		}
		require.Equal(t, []string{"a true", "b true", "b true", "default true"},
			empty.rows("tenant was_complete", "snapshot restore", saved))
		require.Equal(t, []string{"default copy"},
			empty.rows("tenant queue", "snapshot restore --queue orders --as copy", saved))
	})
	t.Run("doctor", func(t *testing.T) {
		f := f.in(t)
		f.await(`(?s)leader +ok +5 .*stats +ok +4 .*sums +ok +6 `, "doctor --admin", f.admin)
		const ofB = `(?s)leader +ok +3 .*stats +ok +2 .*sums +ok +2 `
		for _, who := range [][]string{{"--tenant", "b"}, {"--token-file", f.token("b", "admin")}} {
			f.await(ofB, "doctor --admin "+f.admin, who...)
			_, notes, _ := f.run("doctor", who...)
			require.Contains(t, notes, "left out")
		}
		f.await(`limits +warn +b/wide/0 `, "doctor")
		f.await(`tenant-quotas +warn +b +3 of 2 partitions`, "doctor")
		f.refused("snapshot save --all --token-file", f.path("b-admin"), t.TempDir())
	})
	t.Run("events", func(t *testing.T) {
		f := f.in(t)
		for _, tenant := range tenants {
			f.await(`(?m) orders .* `+tenant+`$`, "events --limit 2000")
		}
		out, _ := f.ok("events --tenant a --json")
		require.Contains(t, out, "fleet-formed")
		require.NotRegexp(t, `"tenant":"(b|default)"`, out)
		require.Equal(t, []string{"a"}, f.rows("tenant", "events --tenant a --event replica-started --host 1 --limit 1"))
	})
	t.Run("unknown tenant", func(t *testing.T) {
		f := f.in(t)
		for _, line := range []string{"status", "queue list", "doctor", "events", "host list", "token list",
			"leader get orders", "shard digest orders", "rebalance --dry-run"} {
			require.Contains(t, f.refused(line, "--tenant", "typo"), `no tenant "typo"`, line)
		}
		for _, line := range []string{"save --all", "save orders", "restore --from-tenant a"} {
			require.Contains(t, f.refused("snapshot "+line, saved, "--tenant", "typo"), `no tenant "typo"`, line)
		}
		status, body := f.stats("typo/orders")
		require.Equal(t, http.StatusNotFound, status)
		require.Contains(t, body, `no tenant "typo"`)
	})
	t.Run("one tenant", func(t *testing.T) {
		f, dir := f.in(t), t.TempDir()
		f.ok("snapshot save orders --token-file", f.token("a", "operator"), dir)
		require.Equal(t, []string{"a copy"}, f.rows("tenant queue", "snapshot restore --as copy", dir))
		require.Equal(t, []string{"idle orders"}, f.rows("tenant queue", "snapshot restore --tenant idle", dir))
		f.await("for-a", "browse orders --tenant idle")
		_, notes := f.ok("snapshot save --all --tenant b", t.TempDir())
		require.Contains(t, notes, "3 other tenants are left out")
		require.Equal(t, []string{"b wide"}, f.rows("tenant queue", "snapshot restore --queue wide --replace", saved))
	})
	t.Run("over a quota", func(t *testing.T) {
		f, dir := f.in(t), t.TempDir()
		f.ok("snapshot save --all --tenant b", dir)
		require.Contains(t, f.refused("snapshot restore --tenant b --queue orders --as third", dir), "--max-queues")
		for _, quota := range []string{"queues", "partitions", "groups", "bytes"} {
			f.ok("tenant put", "few-"+quota, "--max-"+quota, "1")
			require.Regexp(t, "LIMIT_REACHED.*--max-"+quota, f.refused("snapshot restore --tenant", "few-"+quota, dir))
		}
		require.ErrorContains(t, f.restoreUnchecked("few-partitions", "wide", dir), "--max-partitions")
		_, all := f.stats("*")
		require.NotRegexp(t, "_restore/|few-", all, "nothing was created")

		require.ErrorContains(t, f.restoreUnchecked("few-groups", "orders", dir), "--max-groups")
		f.ok("snapshot restore --abort --tenant few-groups", dir)
		f.await("no restore of this backup", "snapshot restore --abort --tenant few-groups", dir)
	})
	t.Run("forced recovery", func(t *testing.T) {
		f, dir := f.in(t), t.TempDir()
		for _, queue := range f.rows("tenant queue", "snapshot save --all", t.TempDir()) {
			f.ok("shard digest --wait --tenant " + queue)
		}
		f.ok("tenant put the-last-change")
		require.Eventually(t, func() bool { // a host writes its copy of the catalog with a delay
			written, _ := os.ReadFile(f.path("host-1/catalog.copy"))
			return strings.Contains(string(written), "the-last-change")
		}, time.Minute, 20*time.Millisecond)
		require.NoError(t, f.hosts.Close())
		plan := f.refused("shard recover", f.path("host-1"), dir)
		number := regexp.MustCompile(`--accept (\d+)`).FindStringSubmatch(plan)
		f.ok("shard recover --accept", number[1], f.path("host-1"), dir)
		got, want := f.digests(dir), f.digests(saved)
		for _, tenant := range tenants {
			require.Equal(t, want[tenant+" orders 0"], got[tenant+" orders 0"], tenant)
		}
	})
}

// TestDeadLettersAfterARestore: in the new fleet a new queue gets the shard that the saved source had. Its first dead
// letter must not be taken for a repeat of the saved source's.
func TestDeadLettersAfterARestore(t *testing.T) { fleettest.Run(t, testDeadLettersAfterARestore) }

func testDeadLettersAfterARestore(t *testing.T) {
	old, fresh, dir := openTokenFleet(t), openTokenFleet(t), t.TempDir()
	bury := func(f *tokenFleet, body string) {
		f.ok("queue create orders --tenant a")
		f.ok("group create orders g --lease 10m --dead-letter-queue dead --tenant a")
		f.ok("send orders --tenant a", body)
		f.reject("a", "orders")
		f.await(body, "browse dead --tenant a")
	}
	old.ok("tenant put a")
	old.ok("queue create dead --tenant a")
	bury(old, "first")
	old.ok("snapshot save dead --tenant a", dir)
	fresh.ok("tenant put a")
	fresh.ok("snapshot restore --tenant a", dir)
	bury(fresh, "second")
	const list = "queue list --tenant a"
	require.Equal(t, old.rows("queue shard", list), fresh.rows("queue shard", list))
}
