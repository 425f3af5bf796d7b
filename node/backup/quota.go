package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// resetTimeout bounds setting a raised quota back, which is also tried after an interrupt.
const resetTimeout = 30 * time.Second

// demand is what a restore asks of one quota.
type demand struct {
	name              string // as in the flag --max-NAME
	used, more, limit uint64
	// chosen says that an operator of the target fleet has set the limit: it is no default, and not the saved value.
	chosen bool
	set    func(q *Quotas, limit uint64)
}

// excess returns the quotas of t that the queues still to be restored would exceed. Groups count on each host, and are
// taken as spread evenly over fullHosts. A replacement is left to the fleet, which knows what the old queue frees.
func (r *tenantRestore) excess(t *tierqv1.Tenant, fullHosts int) []demand {
	var queues, partitions, bytes, groups uint64
	hosts := uint64(max(fullHosts, 1))
	for _, j := range r.jobs {
		if j.needsRoom() {
			queues++
			partitions += uint64(len(j.q.Partitions))
			bytes += j.usage.Charged()
			groups += uint64(j.usage.Groups) * min(hosts, uint64(cmp.Or(j.o.Replicas, j.q.Replicas)))
		}
	}
	now, saved := quotasOf(t), r.from.Quotas
	return slices.DeleteFunc([]demand{{
		name: "queues", used: uint64(t.GetQueues()), more: queues, limit: uint64(now.MaxQueues),
		chosen: now.MaxQueues != saved.MaxQueues,
		set:    func(q *Quotas, n uint64) { q.MaxQueues = clamp(n) },
	}, {
		name: "bytes", used: max(t.GetChargedBytes(), t.GetStoredBytes()), more: bytes, limit: now.MaxBytes,
		chosen: now.MaxBytes != saved.MaxBytes,
		set:    func(q *Quotas, n uint64) { q.MaxBytes = n },
	}, {
		name: "partitions", more: partitions,
		used: uint64(t.GetPartitions().GetUsed()), limit: uint64(t.GetPartitions().GetLimit()),
		chosen: now.MaxPartitions != 0 && now.MaxPartitions != saved.MaxPartitions,
		set:    func(q *Quotas, n uint64) { q.MaxPartitions = clamp(n) },
	}, {
		name: "groups", more: groups / hosts,
		used: uint64(t.GetGroups().GetUsed()), limit: uint64(t.GetGroups().GetLimit()),
		chosen: now.MaxGroups != 0 && now.MaxGroups != saved.MaxGroups,
		set:    func(q *Quotas, n uint64) { q.MaxGroups = clamp(n) },
	}}, func(d demand) bool { return d.limit == 0 || d.more == 0 || d.used+d.more <= d.limit })
}

func clamp(n uint64) uint32 { return uint32(min(n, math.MaxUint32)) }

// tolerates says whether the restore may exceed a quota: it may if it only brings back the tenant as it was saved. A
// tenant can be above a quota that was lowered, or above a default that is newer than its data.
func (r *tenantRestore) tolerates(t *tierqv1.Tenant, d demand) bool {
	others := int(t.GetQueues()) - r.addedTo()
	for _, j := range r.jobs {
		if j.out.Before && j.addition == nil {
			others--
		}
	}
	return others <= 0 && !d.chosen && cmp.Or(r.from.Name, r.tenant) == r.tenant
}

// addedTo counts the live queues that get saved messages, and their temporary queues.
func (r *tenantRestore) addedTo() (queues int) {
	for _, j := range r.jobs {
		if j.addition != nil {
			if queues++; j.addition.imported {
				queues++
			}
		}
	}
	return queues
}

// admit refuses a restore that exceeds a quota of t and may not. T is nil if the tenant is not known.
func (r *tenantRestore) admit(t *tierqv1.Tenant, fullHosts int) error {
	for _, d := range r.excess(t, fullHosts) {
		if !r.tolerates(t, d) {
			return code.New(code.LimitReached, "tenant %s has %d %s and may have %d, so the %d of this restore do not "+
				"fit: restore less, or raise the quota with %s", r.tenant, d.used, d.name, d.limit, d.more,
				advice.RaiseQuota(r.tenant, "max-"+d.name, d.limit, d.used+d.more))
		}
	}
	return nil
}

// withRoom runs restore with the tenant's client. The quotas that the restore may exceed are raised meanwhile, because
// the fleet makes no exception.
func (f Fleet) withRoom(ctx context.Context, r *tenantRestore, t *tierqv1.Tenant, restore func(Client) error) error {
	before, raised := quotasOf(t), quotasOf(t)
	for _, d := range r.excess(t, 1) { // at worst one host gets all groups
		if r.tolerates(t, d) {
			d.set(&raised, 2*(d.used+d.more)) // restored queues go on meanwhile, and may hand dead letters on
			f.notef("warning: tenant %s comes back with %d %s, above its quota of %d: "+
				"the quota is raised during the restore, and then set back", r.tenant, d.used+d.more, d.name, d.limit)
		}
	}
	if raised == before {
		return f.As(ctx, r.into, restore)
	}
	err := f.put(ctx, r.tenant, raised)
	if err == nil {
		err = f.As(ctx, r.into, restore)
	}
	if resetErr := f.reset(ctx, r.tenant, raised, before); resetErr != nil {
		f.notef("the quotas of tenant %s may still be raised: set them back with %s", r.tenant, advice.Command(
			"tierq tenant configure %s --max-queues %d --max-bytes %d --max-partitions %d --max-groups %d",
			r.tenant, before.MaxQueues, before.MaxBytes, before.MaxPartitions, before.MaxGroups))
		return errors.Join(err, fmt.Errorf("set quotas back: %w", resetErr))
	}
	return err
}

// reset sets raised quotas back, unless somebody has changed them since.
func (f Fleet) reset(ctx context.Context, tenant string, raised, before Quotas) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resetTimeout)
	defer cancel()
	have, err := f.tenants(ctx)
	if err != nil {
		return err
	}
	switch quotasOf(have[tenant]) {
	case raised:
		return f.put(ctx, tenant, before)
	case before:
	default:
		f.notef("the quotas of tenant %s were changed during the restore, and stay as they are now", tenant)
	}
	return nil
}
