package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// tenantRestore restores one share.
type tenantRestore struct {
	share
	// tenant is share.into, with the token's tenant by name; "" if the host is too old to tell that name.
	tenant string
	jobs   []*job
}

// open reads a backup's manifest and decides what goes where.
func (f Fleet) open(ctx context.Context, dir string, o RestoreOptions) (*Manifest, []share, error) {
	m, err := Open(dir)
	if err != nil {
		return nil, nil, err
	}
	shares, err := m.shares(f.Tenant, o)
	if _, several := errors.AsType[*ambiguousError](err); !several || o.Queue == "" {
		return m, shares, err
	}
	// A queue's name without a tenant means the token's queue, as in every other command.
	st, statusErr := f.status(ctx)
	if statusErr != nil {
		return nil, nil, statusErr
	}
	if own, ownErr := m.shares(st.Tenant, o); ownErr == nil {
		return m, own, nil
	}
	return nil, nil, err
}

// Restore is RestoreEach, but returns only the queues that are restored.
func (f Fleet) Restore(ctx context.Context, dir string, o RestoreOptions) ([]Restored, error) {
	return onlyRestored(f.RestoreEach(ctx, dir, o))
}

// RestoreEach brings the queues of a backup into their tenants, or into f.Tenant, and makes the tenants that are
// missing. It returns the outcome of each queue. Damage and a quota that is too low are refused before anything is
// created, except for the audit log's tenant, if the hosts are about to create it. Live queues are treated as by the
// function Restore, but a queue whose name belongs to the fleet's live audit log is restored beside that log.
// RestoreEach may be repeated after any failure: it goes on with what is there.
func (f Fleet) RestoreEach(ctx context.Context, dir string, o RestoreOptions) ([]Restored, error) {
	dir = pinned(dir)
	m, shares, err := f.open(ctx, dir, o)
	if err != nil {
		return nil, err
	}
	notef := f.notefInTurn()
	var restores []*tenantRestore
	var jobs []*job
	for _, s := range shares {
		r := &tenantRestore{share: s, jobs: m.jobs(dir, s.into, s.queues, o, notef)}
		restores, jobs = append(restores, r), append(jobs, r.jobs...)
	}
	if err := measure(jobs); err != nil {
		return nil, err
	}
	if left := len(m.Tenants) - len(shares); left > 0 {
		f.notef("the restore takes from tenant %s only: %d other tenants of the backup are left out",
			shares[0].from.Name, left)
	}
	have, err := f.plan(ctx, restores, o.DryRun)
	if err != nil {
		return nil, err
	}
	if o.Replace != 0 {
		f.noteOrder(m, jobs[0])
	}
	if err := confirm(jobs, o, f.notef); err != nil {
		return nil, err
	}
	if !o.DryRun {
		err = f.carryOut(ctx, restores, have)
		markUnfinished(jobs)
	}
	all, incomplete := report(jobs)
	return all, cmp.Or(err, incomplete)
}

// noteOrder warns of replacing a dead-letter queue after its source, whose restored letters go there at once.
func (f Fleet) noteOrder(m *Manifest, j *job) {
	deadTo := map[string]bool{}
	for _, c := range j.groups {
		deadTo[c.DeadLetterQueue] = true
	}
	for _, q := range m.Queues {
		if q.Tenant == j.q.Tenant && deadTo[q.Name] {
			f.notef("the restored dead letters of %s go to the live queue %s: if you replace that queue too, do so "+
				"first, because a later replacement deletes them", j.id.Name, q.Name)
		}
	}
}

// plan checks all restores and decides their outcomes. It returns the fleet's tenants.
func (f Fleet) plan(ctx context.Context, restores []*tenantRestore, dryRun bool) (map[string]*tierqv1.Tenant, error) {
	st, err := f.status(ctx)
	if err != nil {
		return nil, err
	}
	auditLog, err := f.createdAuditLog(ctx, dryRun)
	if err != nil {
		return nil, err
	}
	have, err := f.tenants(ctx)
	if err != nil {
		return nil, err
	}
	fullHosts := len(slices.DeleteFunc(st.Hosts, func(h *tierqv1.Host) bool { return h.Role != "full" }))
	for _, r := range restores {
		r.tenant = cmp.Or(r.into, st.Tenant)
		for _, j := range r.jobs {
			j.out.Tenant = r.tenant
		}
		if have[r.tenant] == nil && r.into != "" {
			if r.into != r.from.Name {
				return nil, noTenant(r.into)
			}
			continue
		}
		if err := f.As(ctx, r.into, func(c Client) error { return f.planTenant(ctx, c, r, auditLog) }); err != nil {
			return nil, err
		}
		if err := r.admit(have[r.tenant], fullHosts); err != nil {
			return nil, err
		}
	}
	return have, nil
}

// carryOut makes the missing tenants, and then restores one tenant after another.
func (f Fleet) carryOut(ctx context.Context, restores []*tenantRestore, have map[string]*tierqv1.Tenant) error {
	for _, r := range restores {
		if r.from.Name != "" && r.from.Name == r.into {
			if err := f.ensureTenant(ctx, r, have[r.into]); err != nil {
				return err
			}
		}
	}
	have, err := f.tenants(ctx)
	for _, r := range restores {
		if err == nil {
			err = f.withRoom(ctx, r, have[r.tenant], func(c Client) error { return run(ctx, c, r.jobs) })
		}
	}
	return err
}

// ensureTenant makes a saved tenant if have is nil. The default tenant is never missing: it takes the saved quotas as
// long as it has no quotas, and only queues that this restore adds to.
func (f Fleet) ensureTenant(ctx context.Context, r *tenantRestore, have *tierqv1.Tenant) error {
	saved := r.from
	var note string
	switch {
	case have == nil:
		note = "tenant %s was made with its saved quotas. A backup holds no secrets: make its tokens again, as with " +
			advice.NewToken(saved.Name, "admin")
	case quotasOf(have) == saved.Quotas:
		return nil
	case saved.Name == DefaultTenant && int(have.Queues) <= r.addedTo() && quotasOf(have) == Quotas{}:
		note = "tenant %s was given its saved quotas"
	default:
		f.notef("tenant %s keeps its quotas, which differ from the saved ones in %s", saved.Name, ManifestFile)
		return nil
	}
	if err := f.put(ctx, saved.Name, saved.Quotas); err != nil {
		return err
	}
	f.notef(note, saved.Name)
	return nil
}

// Replaced returns the value for RestoreOptions.Replace: the id of the queue that has the restored queue's name now.
func (f Fleet) Replaced(ctx context.Context, dir string, o RestoreOptions) (id uint64, err error) {
	o.Replace = 1 // any id selects exactly one queue
	_, shares, err := f.open(ctx, dir, o)
	if err != nil {
		return 0, err
	}
	err = f.As(ctx, shares[0].into, func(c Client) error {
		q, err := c.SnapshotQueue(ctx, nameOf(shares[0].queues[0], o))
		id = q.GetQueueId()
		return err
	})
	return id, err
}

// Abort removes the unfinished queues of a restore. Finished queues and tenants stay. It is an error if there is
// nothing to remove.
func (f Fleet) Abort(ctx context.Context, dir string, o RestoreOptions) error {
	m, shares, err := f.open(ctx, dir, o)
	if err != nil {
		return err
	}
	have, err := f.tenants(ctx)
	if err != nil {
		return err
	}
	if f.Tenant != "" && have[f.Tenant] == nil {
		return noTenant(f.Tenant)
	}
	var removed atomic.Bool
	notef := f.notefInTurn()
	for _, s := range shares {
		if s.into != "" && have[s.into] == nil {
			continue
		}
		err = errors.Join(err, f.As(ctx, s.into, func(c Client) error {
			auditLog := auditLogIn(ctx, c, s.into).GetQueue()
			return eachJob(m.jobs(dir, s.into, s.queues, o, notef), func(j *job) error {
				j.to = c
				found, err := j.abort(ctx, c, j.id.Name == auditLog && !o.oneQueue())
				removed.CompareAndSwap(false, found)
				return err
			})
		}))
	}
	if err == nil && !removed.Load() {
		return code.New(code.UnknownQueue, "no restore of this backup is under way: give the flags of the restore")
	}
	return err
}

// abort removes whatever an unfinished restore has made for the job, and reports whether there was anything.
func (j *job) abort(ctx context.Context, c Client, isAuditLog bool) (found bool, err error) {
	found, err = abort(ctx, c, j.id)
	var more bool
	if to, ok := c.(liveTarget); err == nil && isAuditLog {
		more, err = abort(ctx, c, besideAuditLog(j.id))
	} else if err == nil && ok {
		more, err = j.abortAddition(ctx, to)
	}
	return found || more, err
}
