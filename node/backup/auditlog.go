package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// A fleet with trail.create records its first restore in an audit log of its own. So a restore of whole tenants gives
// the saved audit log another name, and both logs stay complete. The hosts of a new fleet may create their log at any
// step of the restore, so its name counts as taken from the start.

// auditLogIn returns the fleet's audit log if that queue is in the tenant. It returns nil if the client or the host
// cannot tell.
func auditLogIn(ctx context.Context, c Client, tenant string) *tierqv1.Trail {
	o := overview(ctx, c)
	if o.GetTrail().GetTenant() != cmp.Or(tenant, o.GetCaller().GetTenant()) {
		return nil
	}
	return o.GetTrail()
}

// overview returns nil if the client or the host has none.
func overview(ctx context.Context, c Client) *tierqv1.OverviewResponse {
	monitor, ok := c.(interface {
		Overview(context.Context, *tierqv1.OverviewRequest) (*tierqv1.OverviewResponse, error)
	})
	if !ok {
		return nil
	}
	o, err := monitor.Overview(ctx, &tierqv1.OverviewRequest{})
	if err != nil {
		return nil
	}
	return o
}

// createdAuditLog returns the audit log that the hosts create, or nil. If they have yet to create its tenant, it does
// so in the same way, so that saved quotas cannot keep one of the two logs out.
func (f Fleet) createdAuditLog(ctx context.Context, dryRun bool) (*tierqv1.Trail, error) {
	var log *tierqv1.Trail
	err := f.As(ctx, "", func(c Client) error {
		log = overview(ctx, c).GetTrail()
		return nil
	})
	if err != nil || !log.GetCreate() {
		return nil, err
	}
	have, err := f.tenants(ctx)
	if err == nil && have[log.Tenant] == nil && !dryRun {
		err = f.put(ctx, log.Tenant, Quotas{})
	}
	return log, err
}

// besideAuditLog names the restore of a saved audit log whose name is taken. A repeated restore gets the same name.
func besideAuditLog(r *tierqv1.Restore) *tierqv1.Restore {
	return &tierqv1.Restore{BackupId: r.BackupId, Name: fmt.Sprintf("%s-%08x", r.Name, uint32(r.BackupId>>32))}
}

// savedAuditLog returns the job that would take the name of the fleet's audit log, or nil. A queue that the operator
// has named keeps its name.
func (r *tenantRestore) savedAuditLog(log *tierqv1.Trail) *job {
	i := slices.IndexFunc(r.jobs, func(j *job) bool { return j.id.Name == log.GetQueue() })
	if i < 0 || r.jobs[i].out.Before || r.jobs[i].o.oneQueue() {
		return nil
	}
	return r.jobs[i]
}

// planTenant is plan, but the live audit log does not stand in the way of the saved one. created is the result of
// createdAuditLog.
func (f Fleet) planTenant(ctx context.Context, c Client, r *tenantRestore, created *tierqv1.Trail) error {
	if err := plan(ctx, c, r.jobs); err != nil {
		return err
	}
	j := r.savedAuditLog(created)
	if j == nil || created.GetTenant() != r.tenant {
		if !slices.ContainsFunc(r.jobs, func(j *job) bool { return j.out.Outcome != Created && !j.out.Before }) {
			return nil
		}
		if j = r.savedAuditLog(auditLogIn(ctx, c, r.into)); j == nil || j.out.Outcome == Created {
			return nil
		}
	}
	name := j.label
	j.rename(r.into, besideAuditLog(j.id))
	j.addition, j.failure, j.out.Warning, j.out.Partitions = nil, nil, "", len(j.q.Partitions)
	f.notef("%s is this fleet's audit log: the saved one is restored as %s", name, j.label)
	return plan(ctx, c, []*job{j})
}
