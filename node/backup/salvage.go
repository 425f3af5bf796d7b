package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/parallel"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/swarm"
	"github.com/tierq/tierq/wal"
)

// Plan says what a forced recovery from a stopped host would keep, and what may be lost. Close it.
type Plan struct {
	Shards  []PlanShard
	salvage *host.Salvage
	others  []*host.Salvage // opened for the partitions that salvage lacks
	tenants []Tenant
}

// PlanShard is one partition of a plan.
type PlanShard struct {
	host.SalvageShard
	// Known is the greatest index that any other log which was looked at has; 0: none was looked at that has the shard.
	Known     uint64
	KnownTerm uint64

	from    *host.Salvage
	leftOut bool
}

// NoCopy says that none of the data directories has a full replica of the partition.
func (s *PlanShard) NoCopy() bool { return s.Replica == 0 }

// Warning says why the replica's state may be wrong; "" if no check has found a fault.
func (s *PlanShard) Warning() string {
	warning := s.stateWarning()
	if s.LostBodies == 0 {
		return warning
	}
	lost := fmt.Sprintf("the recovery leaves out %d of the messages, because the Raft log with their bodies is "+
		"damaged or gone: if you have moved that log, put it into the data directory as wal.damaged", s.LostBodies)
	if warning == "" {
		return lost
	}
	return lost + "; " + warning
}

func (s *PlanShard) stateWarning() string {
	switch {
	case s.NoCopy() && s.from != nil && !s.leftOut:
		return s.lostWarning()
	case s.Standing.Quarantined:
		return fmt.Sprintf("the replica is quarantined (%s), and the recovery keeps its faults: "+
			"use another host's directory or a backup if you can", s.Standing.Reason)
	case s.Standing.Disputed:
		return fmt.Sprintf("the replica differed from another replica at index %d, and the recovery keeps this side",
			s.Standing.Index)
	case s.NoLog:
		return "the Raft log is gone, so the newest messages and acks may be missing unless the host stopped cleanly"
	}
	return ""
}

// MayBeLost bounds the log entries that are lost, each of which may hold many messages; known is false when no other log tells.
//
// A log that has seen a later term may have replaced entries above this replica's commit index, so that is then the bound.
func (s *PlanShard) MayBeLost() (entries uint64, known bool) {
	if s.Known == 0 {
		return 0, false
	}
	base := s.Last
	if s.KnownTerm > s.LastTerm {
		base = min(base, max(s.Commit, uint64(s.Applied)))
	}
	return s.Known - min(base, s.Known), true
}

// OpenPlan opens the data directory of a stopped host, and looks into the logs of others, which are data directories or their wal
// directories, of hosts that are stopped or copies. It is for the queues of one tenant, "" is the default one; names selects some of them, nil is all.
func OpenPlan(dir string, others []string, tenant string, names []string) (*Plan, error) {
	return openPlan(dir, others, cmp.Or(tenant, DefaultTenant), names)
}

// OpenFleetPlan is OpenPlan for all queues of all tenants.
func OpenFleetPlan(dir string, others []string) (*Plan, error) { return openPlan(dir, others, "", nil) }

// openPlan takes "" for all tenants.
func openPlan(dir string, others []string, tenant string, names []string) (*Plan, error) {
	s, err := host.OpenSalvage(dir)
	if err != nil {
		return nil, err
	}
	p := &Plan{salvage: s}
	if err := p.fill(others, tenant, names); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

// tenantsIn lists the tenants of a catalog by name, with those that have queues and no record.
func tenantsIn(v *catalog.View) []Tenant {
	quotas := map[string]Quotas{DefaultTenant: {}}
	for _, q := range v.AllQueues() {
		quotas[q.Tenant] = Quotas{}
	}
	for _, t := range v.Tenants() {
		quotas[t.Name] = quotasInCatalog(t)
	}
	delete(quotas, catalog.StagingTenant)
	var list []Tenant
	for _, name := range slices.Sorted(maps.Keys(quotas)) {
		list = append(list, Tenant{name, quotas[name]})
	}
	return list
}

func (p *Plan) fill(others []string, tenant string, names []string) error {
	var list []host.SalvageShard
	for _, t := range tenantsIn(p.salvage.Catalog()) {
		if tenant != "" && t.Name != tenant {
			continue
		}
		shards, err := p.salvage.Shards(t.Name)
		if err != nil {
			return fmt.Errorf("tenant %s: %w", t.Name, err)
		}
		p.tenants, list = append(p.tenants, t), append(list, shards...)
	}
	if len(p.tenants) == 0 {
		return fmt.Errorf("this host knows no tenant %.100q", tenant)
	}
	known, err := lastKnown(others)
	if err != nil {
		return err
	}
	wanted := map[string]bool{}
	for _, n := range names {
		wanted[n] = true
	}
	found := map[string]bool{}
	for _, s := range list {
		if len(names) > 0 && !wanted[s.Queue.Name] {
			continue
		}
		found[s.Queue.Name] = true
		k := known[s.Shard]
		if s.Unborn && k.last > 0 { // This host has missed the birth.
			s.Unborn, s.Replica = false, 0
		}
		p.Shards = append(p.Shards, PlanShard{SalvageShard: s, Known: k.last, KnownTerm: k.term, from: p.salvage})
	}
	for _, n := range names {
		if !found[n] {
			return fmt.Errorf("this host knows no queue %s", n)
		}
	}
	if len(p.Shards) == 0 {
		return errors.New("this host knows no queue to recover")
	}
	if err := p.borrow(others); err != nil {
		return err
	}
	p.leaveOutOthersQueues()
	return nil
}

type known struct{ last, term uint64 }

// lastKnown reads, per shard, how far other logs go. What a log only knows to be committed counts as well.
func lastKnown(dirs []string) (map[uint64]known, error) {
	out := map[uint64]known{}
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, "wal")); err == nil {
			dir = filepath.Join(dir, "wal")
		}
		r, err := wal.Stats(dir)
		if err != nil {
			return nil, err
		}
		for _, x := range r.Replicas {
			k := out[x.ShardID]
			out[x.ShardID] = known{max(k.last, x.Last, x.Commit), max(k.term, x.Term)}
		}
	}
	return out, nil
}

// Number is what the operator confirms: how many log entries are kept, over all partitions. Of another state of the host it is
// another one.
func (p *Plan) Number() (n uint64) {
	for i := range p.Shards {
		n += p.Shards[i].Last
	}
	return n
}

// Missing names the queues of which this host does not have every partition: they cannot be recovered from it as a whole.
func (p *Plan) Missing() (names []string) {
	for i := range p.Shards {
		s := &p.Shards[i]
		if n := len(names); s.NoCopy() && (n == 0 || names[n-1] != p.nameOf(s)) {
			names = append(names, p.nameOf(s))
		}
	}
	return names
}

// nameOf names a partition's queue, with its tenant if the plan has several.
func (p *Plan) nameOf(s *PlanShard) string {
	if len(p.tenants) > 1 {
		return FullName(s.Queue.Tenant, s.Queue.Name)
	}
	return s.Queue.Name
}

// Close ends the plan and releases the data directories.
func (p *Plan) Close() error {
	err := p.salvage.Close()
	for _, other := range p.others {
		err = errors.Join(err, other.Close())
	}
	return err
}

// Save writes what the plan keeps as a backup: each partition's state with all that its log has. A partition without a
// copy is saved empty. Restoring the backup is the other half of the recovery.
//
// A partition that proves damaged is saved empty too. Save then returns the manifest and an error that names the
// partition.
func (p *Plan) Save(dir string, progress Progress) (*Manifest, error) {
	return p.SaveContext(context.Background(), dir, progress)
}

// SaveContext is Save, but ends with ctx. The directory is no backup then, and the call can be repeated.
func (p *Plan) SaveContext(ctx context.Context, dir string, progress Progress) (*Manifest, error) {
	m, err := newManifest()
	if err != nil {
		return nil, err
	}
	m.Fleet = p.salvage.Fleet()
	m.nameTenants(p.tenants, len(tenantsIn(p.salvage.Catalog())))
	if err := prepare(dir); err != nil {
		return nil, err
	}
	type part struct {
		*PlanShard
		queue int // in m.Queues
	}
	var parts []part
	for i := range p.Shards {
		s := &p.Shards[i]
		if s.leftOut {
			continue
		}
		if s.Partition == 0 {
			q := m.newQueue(s.Queue.Tenant, s.Queue.Name)
			q.ID, q.Replicas, q.Witnesses = s.Queue.ID, s.Queue.Replicas, s.Queue.Witnesses
			q.Options = hex.EncodeToString(queue.AppendQueueOptions(nil, s.Queue.Options))
			q.Labels, q.Partitions = s.Queue.Labels, make([]Partition, len(s.Queue.Shards))
			m.Queues = append(m.Queues, q)
		}
		if !s.NoCopy() {
			parts = append(parts, part{s, len(m.Queues) - 1})
		}
	}
	progress = progress.inTurn()
	damage := make([]error, len(parts))
	err = parallel.Do(len(parts), func(i int) error {
		s, q := parts[i].PlanShard, &m.Queues[parts[i].queue]
		switch saved, err := p.saveShard(ctx, s, dir, m.fileOf(q, int(s.Partition)), progress); {
		case err == nil:
			q.Partitions[s.Partition] = saved
		case host.IsDamagedState(err):
			damage[i] = fmt.Errorf("queue %s, partition %d is damaged, and EMPTY in the backup: %w",
				p.nameOf(s), s.Partition, err)
		default:
			return fmt.Errorf("queue %s, partition %d: %w", p.nameOf(s), s.Partition, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(m.Queues) == 0 {
		return nil, errors.New("this host has no partition of these queues: use another host")
	}
	for i, shards := range slices.DeleteFunc(p.byQueue(), func(q []PlanShard) bool { return q[0].leftOut }) {
		if err := p.saveLost(ctx, dir, m, &m.Queues[i], shards); err != nil {
			return nil, fmt.Errorf("queue %s: %w", p.nameOf(&shards[0]), err)
		}
	}
	if err := m.write(dir); err != nil {
		return nil, err
	}
	return m, errors.Join(damage...)
}

func (p *Plan) saveShard(ctx context.Context, s *PlanShard, dir, file string, progress Progress) (Partition, error) {
	if s.Unborn {
		return Partition{Shard: s.Shard, Unborn: true}, ctx.Err()
	}
	out, err := p.saveStream(ctx, s, s.from.Stream, dir, file, progress)
	out.Salvaged = &Salvaged{Host: s.from.HostID(), Replica: uint64(s.Replica), Term: s.Term,
		AppliedIndex: uint64(s.Applied), CommitIndex: s.Commit, LastIndex: s.Last, LastEntryTerm: s.LastTerm}
	return out, err
}

type streamFunc func(sh host.SalvageShard, work string, save func(*queue.Frozen) error) error

func (p *Plan) saveStream(ctx context.Context, s *PlanShard, stream streamFunc, dir, file string,
	progress Progress) (out Partition, err error) {
	meter := meterOf(progress, p.nameOf(s), int(s.Partition), 0)
	save := func(z *queue.Frozen) (err error) {
		out, err = writeStream(dir, file, meter, func(w io.Writer) error {
			w = untilDone{ctx, w}
			return new(swarm.Installer).Save(w, s.Shard, uint64(z.Meta.Applied), z.Meta.FormatLevel, z.Each, nil)
		})
		return err
	}
	err = inWorkDir(dir, s.Shard, func(work string) error { return stream(s.SalvageShard, work, save) })
	return out, err
}

// untilDone is a writer that fails once its context has ended.
type untilDone struct {
	ctx context.Context
	w   io.Writer
}

func (u untilDone) Write(p []byte) (int, error) {
	if err := u.ctx.Err(); err != nil {
		return 0, err
	}
	return u.w.Write(p)
}
