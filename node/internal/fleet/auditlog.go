package fleet

import (
	"context"
	"strings"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// AuditLog names the queue of a host's audit log. The zero value names none.
type AuditLog struct{ Tenant, Queue string }

// auditLogOptions drop the oldest records far below the default MaxBytes, so the queue never refuses a record.
var auditLogOptions = queue.QueueOptions{
	Mode: queue.ModeLog, RetainMs: uint64((365 * 24 * time.Hour).Milliseconds()), RetainBytes: 4 << 30,
}

// Create makes the tenant and the queue if they are missing. It changes neither if it exists, so several hosts and an
// operator may create them at once.
func (l AuditLog) Create(ctx context.Context, m *Member, b api.Backend) error {
	v, err := m.raft.ReadCatalog(ctx)
	if err != nil {
		return err
	}
	if _, exists := v.Queue(l.Tenant, l.Queue); exists {
		return nil
	}
	if _, exists := v.TenantID(l.Tenant); !exists {
		_, err := m.ChangeAndSee(ctx, &catalog.PutTenant{Tenant: catalog.Tenant{Name: l.Tenant}})
		if err != nil && !code.Is(err, code.MutationFenced) {
			return err
		}
	}
	_, _, err = b.CreateQueue(api.WithTenant(ctx, l.Tenant), api.CreateQueue{Name: l.Queue, Options: auditLogOptions})
	if code.Is(err, code.QueueExistsMismatch) {
		return nil
	}
	return err
}

// AwaitFounders waits until the fleet's first hosts have registered, because they decide a new queue's layout.
func (m *Member) AwaitFounders(ctx context.Context) error {
	if err := m.raft.AwaitReady(ctx); err != nil {
		return err
	}
	for {
		v, changed := m.Watch()
		if len(v.Unjoined()) == 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// isAllOf reports whether a tenant holds nothing but the audit log, and copies that restores have named after it.
func (l AuditLog) isAllOf(v *catalog.View, tenant string) bool {
	if tenant != l.Tenant {
		return false
	}
	for q := range v.QueuesFrom(tenant, "") {
		if q.Name != l.Queue && !strings.HasPrefix(q.Name, l.Queue+"-") {
			return false
		}
	}
	return true
}
