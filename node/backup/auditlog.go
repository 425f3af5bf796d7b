package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// A fleet with trail.create has its audit log before the first restore, and records that restore there. So a restore
// of whole tenants gives the saved audit log another name, and both logs stay complete.

// auditLogIn returns the name of the fleet's audit log if that queue is in the tenant. It returns "" if the client or
// the host cannot tell.
func auditLogIn(ctx context.Context, c Client, tenant string) string {
	monitor, ok := c.(interface {
		Overview(context.Context, *tierqv1.OverviewRequest) (*tierqv1.OverviewResponse, error)
	})
	if !ok {
		return ""
	}
	o, err := monitor.Overview(ctx, &tierqv1.OverviewRequest{})
	if err != nil || o.GetTrail().GetTenant() != cmp.Or(tenant, o.GetCaller().GetTenant()) {
		return ""
	}
	return o.GetTrail().GetQueue()
}

// besideAuditLog names the restore of a saved audit log whose name is taken. A repeated restore gets the same name.
func besideAuditLog(r *tierqv1.Restore) *tierqv1.Restore {
	return &tierqv1.Restore{BackupId: r.BackupId, Name: fmt.Sprintf("%s-%08x", r.Name, uint32(r.BackupId>>32))}
}

// beginTakenOf is beginTaken, but the live audit log does not stand in the way of the saved one.
func (f Fleet) beginTakenOf(ctx context.Context, c Client, r *tenantRestore) error {
	err := beginTaken(ctx, c, r.jobs)
	if !code.Is(err, code.QueueExistsMismatch) || r.jobs[0].o.oneQueue() {
		return err
	}
	name := auditLogIn(ctx, c, r.into)
	i := slices.IndexFunc(r.jobs, func(j *job) bool { return j.id.Name == name })
	if i < 0 || r.jobs[i].finished {
		return err
	}
	j := r.jobs[i]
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
	auditLog := auditLogIn(ctx, c, s.into)
	for _, q := range s.queues {
		r := m.restoreOf(q, o)
		if all = append(all, r); r.Name == auditLog && !o.oneQueue() {
			all = append(all, besideAuditLog(r))
		}
	}
	return all
}
