package node

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/swarm"
)

// catalogFleet is a fleet in which one host's replica of the catalog goes wrong.
type catalogFleet struct {
	*faultFleet
	tenants int
}

func openCatalogFleet(t *testing.T, l layoutOf) *catalogFleet {
	f := &catalogFleet{faultFleet: openComparedFleet(t, l)}
	f.eventually("the catalog has its level, and is at rest", func() bool {
		v := f.nodes[0].raft.Catalog()
		return v.Reached(catalog.LevelCompare) && f.allHave(v)
	})
	require.Equal(t, swarm.VerdictEqual, f.compare().Verdict)
	return f
}

func healByHand(c *Config) { c.AntiEntropy.ManualHeal = true }

// allHave says whether every running host goes by a catalog.
func (f *catalogFleet) allHave(v *catalog.View) bool {
	for _, n := range f.running() {
		if !bytes.Equal(catalog.EncodeView(n.raft.Catalog()), catalog.EncodeView(v)) {
			return false
		}
	}
	return true
}

func (f *catalogFleet) awaitCatalogOf(n *Node) {
	f.eventually("all hosts go by the sound catalog", func() bool {
		v, _ := n.raft.CatalogReplica()
		return v != nil && f.allHave(v)
	})
}

func (f *catalogFleet) catalogLeader() (leads *Node) {
	f.eventually("the catalog has a leader", func() bool {
		for _, leads = range f.full() {
			if id, ok := leads.raft.OwnLeader(catalog.ShardID); ok && id == leads.id {
				return true
			}
		}
		return false
	})
	return leads
}

func (f *catalogFleet) another(than *Node) *Node { return f.nodes[than.id%uint64(len(f.full()))] }

// flip changes a bit in the memory of a host's replica, which breaks no invariant. The host's cached view shares that
// memory.
func (f *catalogFleet) flip(n *Node) {
	synctest.Wait()
	v, _ := n.raft.CatalogReplica()
	p, _ := v.Placement(catalog.ShardID)
	p.Replicas[0].Nonce ^= 2
}

// compare returns the first round in which all running replicas take part.
func (f *catalogFleet) compare() (r swarm.Report) {
	f.eventually("a round with a verdict", func() bool {
		n := f.catalogLeader()
		begun, err := n.beginCheck(catalog.ShardID)
		if err == nil {
			r, _ = n.catalogAudit.Await(f.ctx, catalog.ShardID, begun.Round)
		}
		return r.Phase == swarm.PhaseDone && r.Verdict != swarm.VerdictNotCompared
	})
	return r
}

func (f *catalogFleet) change(at *Node) error {
	f.tenants++
	ctx, cancel := context.WithTimeout(f.ctx, 10*time.Second)
	defer cancel()
	_, err := at.raft.ProposeCatalog(ctx, &catalog.PutTenant{Tenant: catalog.Tenant{Name: fmt.Sprint("t", f.tenants)}})
	return err
}

func (f *catalogFleet) awaitWhole() {
	f.eventually("no replica has a standing, and none moves", func() bool {
		for _, n := range f.running() {
			for _, of := range f.full() {
				if n.raft.Withheld(catalog.ShardID, of.id) || len(n.raft.Catalog().Moves()) > 0 {
					return false
				}
			}
		}
		return true
	})
	require.Equal(f, swarm.VerdictEqual, f.compare().Verdict)
}

func keptCatalogs(t *testing.T, n *Node) (kept [][]byte) {
	paths, err := filepath.Glob(filepath.Join(n.cfg.Data, "quarantine", "1-*", "catalog.kept"))
	require.NoError(t, err)
	for _, path := range paths {
		raw, err := os.ReadFile(path)
		require.NoError(t, err)
		kept = append(kept, raw)
	}
	return kept
}

// Nobody asks for the comparison, nothing changes the catalog, and the wrong replica leads.
func TestAWrongCatalogIsFoundAndHealedUnasked(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openCatalogFleet(t, layoutOf{full: 3,
			config: func(c *Config) { c.AntiEntropy.Interval = 4 * time.Second }})
		wrong := f.catalogLeader()
		sound := f.another(wrong)
		f.flip(wrong)
		forged, _ := wrong.raft.CatalogReplica()
		f.eventually("the state is kept", func() bool { return len(keptCatalogs(t, wrong)) == 1 })
		f.awaitWhole()
		f.awaitCatalogOf(sound)
		require.Equal(t, [][]byte{catalog.EncodeView(forged)}, keptCatalogs(t, wrong))
		diff, err := checks{sound}.Diff(f.ctx, catalog.ShardID)
		require.NoError(t, err)
		require.Len(t, diff.Differences, 1)
		require.Equal(t, "shard 1", diff.Differences[0].Name)

		f.flip(wrong)
		require.Equal(t, swarm.VerdictDivergent, f.compare().Verdict)
		require.False(t, wrong.catalogStanding(wrong.id).Heal, "the second fault in a week waits for an operator")
	})
}

func TestAQuarantinedCatalogServesNothing(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openCatalogFleet(t, layoutOf{full: 3, config: healByHand})
		wrong := f.catalogLeader()
		sound, at := f.another(wrong), int(wrong.id-1)
		f.flip(wrong)
		require.Equal(t, swarm.VerdictDivergent, f.compare().Verdict)
		kept := keptCatalogs(t, wrong)
		require.Len(t, kept, 1)

		for range 2 {
			f.awaitCatalogOf(sound)
			f.eventually("another host leads", func() bool { return f.catalogLeader() != wrong })
			require.NoError(t, f.change(wrong))
			f.eventually("the hosts are in contact", func() bool { return sound.raft.Peers().Answers(wrong.id) })
			service := sound.raft.Peers().Service(wrong.id)
			_, err := service.ReadCatalog(f.ctx, connect.NewRequest(&peerv1.ReadCatalogRequest{}))
			require.True(t, code.Is(peer.FromConnect(err), code.MetadataQuarantined), "%v", err)
			_, err = service.ProposeCatalog(f.ctx,
				connect.NewRequest(&peerv1.ProposeCatalogRequest{Command: catalog.Encode(catalog.Checkpoint())}))
			require.True(t, code.Is(peer.FromConnect(err), code.MetadataQuarantined), "%v", err)

			f.stop(at)
			f.start(at)
			wrong = f.nodes[at]
			require.NoError(t, wrong.AwaitReady(f.ctx))
		}
		require.Equal(t, swarm.VerdictDivergent, f.compare().Verdict, "a restart ends no quarantine")
		status := sound.Fleet().Proto().Hosts[at]
		require.Equal(t, "quarantined", status.CatalogStanding)
		require.False(t, status.CatalogHeal)
		require.Empty(t, sound.raft.Planned())

		require.NoError(t, sound.raft.Rebuild(f.ctx, catalog.ShardID, wrong.id))
		f.awaitWhole()
		require.Equal(t, kept, keptCatalogs(t, wrong))
	})
}

// On 2 + 1 the broken invariant convicts. The sound replica then falls behind the log, and only the quarantined replica
// can lead.
func TestAQuarantinedCatalogSendsNoSnapshot(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openCatalogFleet(t, layoutOf{full: 2, config: healByHand, adjust: func(c *host.Config) {
			c.SnapshotEntries = 20
		}})
		wrong, sound := f.nodes[0], f.nodes[1]
		synctest.Wait()
		v, _ := wrong.raft.CatalogReplica()
		p, _ := v.Placement(f.shard)
		p.Replicas[2].Birth = catalog.BirthInitial
		require.Equal(t, swarm.VerdictDivergent, f.compare().Verdict)
		f.awaitCatalogOf(sound)

		f.stop(1)
		f.eventually("the code reaches the caller", func() bool {
			return code.Is(f.change(wrong), code.MetadataQuarantined)
		})
		require.NoError(t, wrong.raft.Release(catalog.ShardID))
		f.catalogLeader()
		for range 60 {
			require.NoError(t, f.change(wrong))
		}
		id, _ := wrong.raft.SelfReplica(catalog.ShardID)
		require.NoError(t, wrong.raft.Quarantine(catalog.ShardID, id, 1, "again", false))

		f.start(1)
		sound = f.nodes[1]
		f.eventually("the sound replica waits for a state", func() bool {
			_, runs := wrong.raft.Peers().Reported(sound.id, catalog.ShardID)
			return runs && wrong.raft.Reachable(sound.id) && wrong.raft.Halted(catalog.ShardID)
		})
		time.Sleep(5 * time.Second) // On the fake clock, a snapshot would arrive many times over.
		require.True(t, wrong.raft.Halted(catalog.ShardID))
		v, _ = sound.raft.CatalogReplica()
		require.NoError(t, v.Check())
		require.Less(t, v.Version(), wrong.raft.Catalog().Version())
	})
}

// The operator may give up either side. A replay of the log would bring back the side that was not flipped.
func TestTwoCatalogsThatDifferWaitForAnOperator(t *testing.T) {
	for name, keepsServing := range map[string]bool{"the serving side stays": true, "the serving side goes": false} {
		fleettest.Case(t, name, func(t *testing.T) {
			f := openCatalogFleet(t, layoutOf{full: 2})
			serving := f.catalogLeader()
			other := f.another(serving)
			f.flip(serving)
			require.Equal(t, swarm.VerdictUndecided, f.compare().Verdict)
			f.awaitCatalogOf(serving)
			require.Len(t, keptCatalogs(t, serving), 1)
			require.Len(t, keptCatalogs(t, other), 1)
			require.NoError(t, f.change(other))
			require.Empty(t, serving.raft.Planned())

			stays, goes := other, serving
			if keepsServing {
				stays, goes = serving, other
			}
			require.NoError(t, other.raft.Rebuild(f.ctx, catalog.ShardID, goes.id))
			f.awaitWhole()
			f.awaitCatalogOf(stays)
			_, has := goes.raft.Catalog().TenantID("t1")
			require.True(t, has, "the change during the dispute stays")
		})
	}
}

// The serving side returns behind the end of the other side's log, and must get that side's state.
func TestADisputedCatalogOutlivesTheAbsenceOfItsServingSide(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openCatalogFleet(t, layoutOf{full: 2, adjust: func(c *host.Config) { c.SnapshotEntries = 20 }})
		serving := f.catalogLeader()
		other, at := f.another(serving), int(serving.id-1)
		f.flip(serving)
		require.Equal(t, swarm.VerdictUndecided, f.compare().Verdict)
		f.stop(at)
		f.eventually("the other side serves", func() bool { return f.change(other) == nil })
		for range 60 {
			require.NoError(t, f.change(other))
		}
		f.start(at)
		require.NoError(t, f.nodes[at].AwaitReady(f.ctx))
		f.eventually("the replicas are equal", func() bool { return f.compare().Verdict == swarm.VerdictEqual })
		f.awaitWhole()
		f.awaitCatalogOf(other)
	})
}

// A host that has never reported may run an older version, so the catalog keeps its level.
func TestTheCatalogIsNotComparedDuringAnUpgrade(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := &catalogFleet{faultFleet: newFleet(t, layoutOf{full: 2, witnesses: 1}, time.Minute)}
		f.start(0)
		f.start(1)
		leader := f.catalogLeader()
		require.NoError(t, leader.AwaitReady(f.ctx))
		_, err := leader.beginCheck(catalog.ShardID)
		require.True(t, code.Is(err, code.LimitReached), "%v", err)
		_, h := leader.auditOf(catalog.ShardID)
		_, err = h.Propose(f.ctx, catalog.ShardID, 1)
		require.Error(t, err, "an older host could not apply the checkpoint")
		f.start(2)
		require.Equal(t, swarm.VerdictEqual, f.compare().Verdict)
	})
}
