//go:build linux

package drill

import (
	"bytes"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/test/internal/advised"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/wal"
)

const manualHeal = "anti_entropy: {manual_heal: true}\n"

// drillCatalogOutvoted has three full hosts that heal nothing by themselves.
func drillCatalogOutvoted(d *drilling) {
	t := d.t
	d.use(rig.StartConfigured(t, 3, manualHeal))
	l := d.load("orders", nil)
	wrong := d.f.Host(2)
	d.forgeCatalog(wrong)

	found := d.do("check")
	require.Regexp(t, `divergent +2 +2 +wrong`, found)
	require.Regexp(t, `tenant \d+ +2 +wrong .*ghost`, found)
	require.Contains(t, found, "METADATA_QUARANTINED")
	require.Contains(t, found, "`tierq shard rebuild --catalog --host 2`")
	d.awaitMetric(wrong, "tierq_catalog_quarantined 1")
	d.awaitTenant("ghost", false)
	seen := d.do("look")
	require.Regexp(t, `catalog-standing +fail +host 2 +METADATA_QUARANTINED`, seen)
	require.Regexp(t, `catalog-quarantined .*METADATA_QUARANTINED`, seen)
	require.Contains(t, seen, "host 2: METADATA_QUARANTINED", "the note of tierq status")
	l.goesOn()
	d.show("tierq queue create later --addr "+wrong.API, 0)

	d.do("rebuild")
	d.do("over")
	d.awaitMetric(wrong, "tierq_catalog_quarantined 0")
	require.FileExists(t, filepath.Join(wrong.Dir, "quarantine", "1-2", "catalog.kept"))
	l.finish()
}

// drillCatalogUndecided has two full replicas. The operator gives up the side with a tenant that nobody has created.
func drillCatalogUndecided(d *drilling) {
	t := d.t
	d.use(rig.NewFleet(t, 2, 1))
	l := d.keep("orders", 20)
	wrong := d.f.Host(1)
	d.forgeCatalog(wrong)

	found := d.do("check")
	require.Contains(t, found, "divergent_undecided")
	require.Regexp(t, `tenant \d+ +1 +different .*ghost`, found)
	d.awaitMetric(wrong, "tierq_catalog_undecided 1")
	require.Regexp(t, `catalog-standing +fail +catalog +the replicas differ`, d.do("look"))

	d.do("rebuild")
	d.do("over")
	d.awaitTenant("ghost", false)
	l.consumeAll(d.f)
}

// adviseOnAWrongCatalog has one real quarantine. The other findings are staged beside it.
func adviseOnAWrongCatalog(a *advising) {
	a.start(rig.StartConfigured(a.t, 3, manualHeal))
	second := func(standing string, heal bool) func(*examined) {
		return func(r *examined) { r.status.Hosts[1].CatalogStanding, r.status.Hosts[1].CatalogHeal = standing, heal }
	}
	a.looksAtStaged(stagedLook{"catalogQuarantineHeals: host list, wrongAdvice: host list",
		second("quarantined", true)})
	a.looksAtStaged(stagedLook{"fleetTooLarge: host list", func(r *examined) {
		r.status.UnjoinedHosts = slices.Repeat([]uint64{4}, doctor.SupportedHosts)
	}})
	undecided := a.staged(second("disputed", false))

	a.forgeCatalog(a.f.Host(2))
	a.until("tierq shard check --catalog", "waits for you")
	a.do(a.advice(advised.RunbookSentences(a.t)["RB-30"], "RB-30: shard release"))
	a.until("tierq shard check --catalog", "differs from a majority")
	remedy := a.console("waits for you")
	a.looks(remedy, "catalogQuarantineWaits: shard diff")
	a.looks(undecided, "catalogUndecided: shard diff")
	a.do(a.advice(remedy, "catalogQuarantineWaits: shard rebuild"))
	a.until("tierq shard check --catalog", "")
	a.cured("catalog-standing")
}

func (d *drilling) awaitTenant(name string, listed bool) {
	d.t.Helper()
	for _, h := range d.f.Full() {
		rig.Eventually(d.t, rig.ReadyWithin, "the list of tenants", rig.Sparingly(func() error {
			r := d.shell("tierq tenant list --addr " + h.API)
			if r.Exit != 0 || strings.Contains(r.Stdout, name) != listed {
				return fmt.Errorf("host %d: exit %d: %s%s", h.ID, r.Exit, r.Stdout, r.Stderr)
			}
			return nil
		}))
	}
}

// forgeCatalog restarts a host whose log creates a tenant in place of a checkpoint. That replica then has a version
// which the catalog has not reached, so the other hosts may copy its view.
func (d *drilling) forgeCatalog(h *rig.Host) {
	t := d.t
	t.Helper()
	for range 2 { // The first checkpoint is known to be committed once the second one is in the log.
		rig.Eventually(t, rig.ReadyWithin, "the catalog's replicas are equal", rig.Sparingly(func() error {
			if r := d.shell("tierq shard check --catalog"); r.Exit != 0 {
				return fmt.Errorf("%s%s", r.Stdout, r.Stderr)
			}
			return nil
		}))
	}
	h.Stop()
	forgeCheckpoint(t, h, &catalog.PutTenant{Tenant: catalog.Tenant{Name: "ghost"}})
	h.Restart()
	d.at(h)
	d.say("the catalog on host %d now has the tenant ghost", h.ID)
}

// forgeCheckpoint replaces the last checkpoint but one in the catalog's log of a stopped host, with right checksums.
func forgeCheckpoint(t *testing.T, h *rig.Host, c catalog.Command) {
	log, err := wal.Open(wal.Options{Dir: filepath.Join(h.Dir, "wal"), Kind: wal.KindOwn, HostID: h.ID})
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	marks, _ := log.Marks(catalog.ShardID, h.ID)
	first := log.FirstEntry(catalog.ShardID, h.ID)
	entries, _, err := log.IterateEntries(nil, 0, catalog.ShardID, h.ID, first, marks.Last+1, math.MaxUint64)
	require.NoError(t, err)
	checkpoint := catalog.Encode(catalog.Checkpoint())
	var at []int
	for i, e := range entries {
		if bytes.HasSuffix(e.Cmd, checkpoint) {
			at = append(at, i)
		}
	}
	entries = slices.Clone(entries[at[len(at)-2]:])
	entries[0].Cmd = slices.Concat(bytes.TrimSuffix(entries[0].Cmd, checkpoint), catalog.Encode(c))
	require.NoError(t, log.SaveRaftState([]raftpb.Update{
		{ShardID: catalog.ShardID, ReplicaID: h.ID, EntriesToSave: entries},
	}, 0))
}
