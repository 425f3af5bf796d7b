package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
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
func (f Fleet) createdAuditLog(ctx context.Context) (*tierqv1.Trail, error) {
	var log *tierqv1.Trail
	err := f.As(ctx, "", func(c Client) error {
		log = overview(ctx, c).GetTrail()
		return nil
	})
	if err != nil || !log.GetCreate() {
		return nil, err
	}
	have, err := f.tenants(ctx)
	if err == nil && have[log.Tenant] == nil {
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
	if i < 0 || r.jobs[i].finished || r.jobs[i].o.oneQueue() {
		return nil
	}
	return r.jobs[i]
}

// beginTakenOf is beginTaken, but the live audit log does not stand in the way of the saved one. created is the result
// of createdAuditLog.
func (f Fleet) beginTakenOf(ctx context.Context, c Client, r *tenantRestore, created *tierqv1.Trail) error {
	j := r.savedAuditLog(created)
	if j == nil || created.GetTenant() != r.tenant {
		err := beginTaken(ctx, c, r.jobs)
		if !code.Is(err, code.QueueExistsMismatch) {
			return err
		}
		if j = r.savedAuditLog(auditLogIn(ctx, c, r.into)); j == nil {
			return err
		}
	}
	name := j.id.Name
	j.id = besideAuditLog(j.id)
	j.label = FullName(r.into, j.id.Name)
	if err := beginTaken(ctx, c, r.jobs); err != nil {
		return err
	}
	f.notef("%s is this fleet's audit log: the saved one is restored as %s", FullName(r.into, name), j.label)
	return nil
}

// restoresOf lists the restores that may be under way for a share.
func (m *Manifest) restoresOf(ctx context.Context, c Client, s share, o RestoreOptions) (all []*tierqv1.Restore) {
	auditLog := auditLogIn(ctx, c, s.into).GetQueue()
	for _, q := range s.queues {
		r := m.restoreOf(q, o)
		if all = append(all, r); r.Name == auditLog && !o.oneQueue() {
			all = append(all, besideAuditLog(r))
		}
	}
	return all
}
