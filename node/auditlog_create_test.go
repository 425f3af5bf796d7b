package node

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func createsTrail(c *Config) { c.Trail = TrailConfig{Tenant: "ops", Queue: "trail", Create: true} }

// recorded returns "KIND CALL QUEUE" for each record in a queue of the tenant ops.
func recorded(t *testing.T, ops *client.Client, queue string) (lines []string) {
	page, _ := ops.Browse(t.Context(), &tierqv1.BrowseRequest{Queue: queue, Partition: new(uint32), Limit: 1000})
	for _, m := range page.GetMessages() {
		var r api.TrailRecord
		require.NoError(t, json.Unmarshal(m.Body, &r))
		lines = append(lines, r.Kind+" "+r.Call+" "+r.Queue)
	}
	return lines
}

func (f *faultFleet) awaitRecord(ops *client.Client, line string) {
	f.eventually(line, func() bool { return slices.Contains(recorded(f.T, ops, "trail"), line) })
}

type neverFinishes struct{ *client.Client }

func (neverFinishes) FinishRestore(context.Context,
	*tierqv1.FinishRestoreRequest) (*tierqv1.FinishRestoreResponse, error) {
	return nil, context.Canceled
}

func TestHostsCreateTheAuditLog(t *testing.T) { fleettest.Run(t, testHostsCreateTheAuditLog) }

func testHostsCreateTheAuditLog(t *testing.T) {
	f := openFleet(t, layoutOf{full: 2, witnesses: 1, config: createsTrail}, 8*time.Minute)
	c, ops := f.clientOf(""), f.clientOf("ops")
	create := func(c *client.Client, name string) {
		_, err := c.CreateQueue(f.ctx, &tierqv1.CreateQueueRequest{Name: name})
		require.NoError(t, err)
	}
	create(c, "first")
	f.awaitRecord(ops, "outcome CreateQueue first")
	require.Equal(t, "intent CreateQueue first", recorded(t, ops, "trail")[0])
	q, _ := f.nodes[0].member.FreshView(f.ctx).Queue("ops", "trail")
	require.EqualValues(t, 365*24*time.Hour/time.Millisecond, q.Options.RetainMs)
	require.Positive(t, q.Options.RetainBytes)
	require.Less(t, 2*q.Options.RetainBytes, q.Options.MaxBytes, "the queue is never full")

	// A fleet has its own audit log before it restores another one.
	dir, _ := f.saveAll("")
	require.NoError(t, c.DeleteQueue(f.ctx, "first"))
	unfinished := backup.Fleet{As: func(_ context.Context, tenant string, do func(backup.Client) error) error {
		return do(neverFinishes{f.clientOf(tenant)})
	}}
	onlyOps := backup.RestoreOptions{FromTenant: "ops"}
	_, err := unfinished.Restore(f.ctx, dir, onlyOps)
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, unfinished.Abort(f.ctx, dir, onlyOps))
	require.Zero(t, f.nodes[0].member.FreshView(f.ctx).QueueCount(catalog.StagingTenant))
	var restored []backup.Restored
	for range 2 {
		restored, err = f.backups("").Restore(f.ctx, dir, backup.RestoreOptions{})
		require.NoError(t, err)
		require.Len(t, restored, 2)
	}
	require.True(t, strings.HasPrefix(restored[1].Name, "trail-") && restored[1].Before, restored[1])
	require.Contains(t, recorded(t, ops, restored[1].Name), "outcome CreateQueue first")
	f.awaitRecord(ops, "outcome DeleteQueue first")

	_, err = f.backups("").Restore(f.ctx, dir, backup.RestoreOptions{FromTenant: "ops", Queue: "trail"})
	require.True(t, code.Is(err, code.QueueExistsMismatch), "a queue that is named keeps its name: %v", err)
	_, err = f.backups("").Restore(f.ctx, dir, backup.RestoreOptions{FromTenant: "ops", Queue: "trail", Replace: q.ID})
	require.NoError(t, err)
	f.awaitRecord(ops, "outcome FinishRestore trail")
	require.Equal(t, "intent CreateQueue first", recorded(t, ops, "trail")[0])
	require.NotContains(t, recorded(t, ops, "trail"), "outcome DeleteQueue first")

	require.NoError(t, ops.DeleteQueue(f.ctx, "trail"))
	f.awaitRecord(ops, "outcome DeleteQueue trail")

	streams := func() (limits []uint32) {
		tenants, err := c.ListTenants(f.ctx)
		require.NoError(t, err)
		for _, tenant := range tenants {
			limits = append(limits, tenant.GetStreams().GetLimit())
		}
		return limits
	}
	require.Equal(t, []uint32{12_000, 4_000}, streams(), "the audit log takes nothing from the default tenant")
	create(ops, "work")
	require.Equal(t, []uint32{4_000, 4_000}, streams())
}

// lateAuditLog stands for hosts with trail.create that get to create the queue only at one call of a restore.
type lateAuditLog struct {
	*client.Client
	before func(call string)
}

func (c lateAuditLog) Overview(ctx context.Context, r *tierqv1.OverviewRequest) (*tierqv1.OverviewResponse, error) {
	o, err := c.Client.Overview(ctx, r)
	if err == nil {
		o.Trail = &tierqv1.Trail{Tenant: "ops", Queue: "trail", Create: true}
	}
	return o, err
}

func (c lateAuditLog) BeginRestore(ctx context.Context,
	r *tierqv1.BeginRestoreRequest) (*tierqv1.BeginRestoreResponse, error) {
	c.before("BeginRestore")
	return c.Client.BeginRestore(ctx, r)
}

func (c lateAuditLog) FinishRestore(ctx context.Context,
	r *tierqv1.FinishRestoreRequest) (*tierqv1.FinishRestoreResponse, error) {
	c.before("FinishRestore")
	return c.Client.FinishRestore(ctx, r)
}

func TestRestoreBeforeTheAuditLogExists(t *testing.T) {
	fleettest.Run(t, testRestoreBeforeTheAuditLogExists)
}

func testRestoreBeforeTheAuditLogExists(t *testing.T) {
	lost := openFleet(t, layoutOf{full: 2, witnesses: 1, config: createsTrail}, 8*time.Minute)
	c := lost.clientOf("")
	require.NoError(t, c.PutTenant(lost.ctx, &tierqv1.Tenant{Name: "ops", MaxQueues: 1}))
	lost.awaitRecord(lost.clientOf("ops"), "outcome PutTenant ")
	overview, err := c.Overview(lost.ctx, &tierqv1.OverviewRequest{})
	require.NoError(t, err)
	require.True(t, overview.Trail.Create)
	dir, _ := lost.saveAll("")

	for _, at := range []string{"BeginRestore", "FinishRestore"} {
		f := openFleet(t, layoutOf{full: 2, witnesses: 1}, 8*time.Minute)
		n, log := f.nodes[0], TrailConfig{Tenant: "ops", Queue: "trail"}.auditLog()
		late := backup.Fleet{As: func(ctx context.Context, tenant string, do func(backup.Client) error) error {
			return do(lateAuditLog{f.clientOf(tenant), func(call string) {
				if call == at {
					assert.NoError(t, log.Create(ctx, n.member, n), at)
				}
			}})
		}}
		restored, err := late.Restore(f.ctx, dir, backup.RestoreOptions{})
		require.NoError(t, err, at)
		require.Len(t, restored, 1)
		require.Regexp(t, `^trail-[0-9a-f]{8}$`, restored[0].Name)
		require.Contains(t, recorded(t, f.clientOf("ops"), restored[0].Name), "outcome PutTenant ")
		require.EqualValues(t, 2, n.member.FreshView(f.ctx).QueueCount("ops"), at)
	}
}

func TestASingleServerCreatesTheAuditLog(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		cfg, err := SingleOptions{Data: filepath.Join(t.TempDir(), "data"), API: anyLoopbackPort}.Config()
		require.NoError(t, err)
		createsTrail(&cfg)
		n, err := Open(cfg, Listeners{}, testLog(t, zapLevel))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, n.Close()) })
		require.Eventually(t, func() bool {
			q, _ := n.raft.Catalog().Queue("ops", "trail")
			return q.Replicas == 1
		}, time.Minute, 10*time.Millisecond, "no call is needed")
	})
}
