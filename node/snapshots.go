package node

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"io"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/swarm"
)

// Backup and restore (node/DESIGN.md#restore-and-forced-recovery). A backup is a partition's stream, read at one applied index from any full replica. A
// restore creates a queue of its own shards under a tenant that no client names, sends the saved state through their logs, and
// gives the queue its name when all of it is there.

// SnapshotQueue implements api.Snapshots.
func (n *Node) SnapshotQueue(ctx context.Context, name string) (api.SavedQueue, error) {
	now, fresh := n.member.TryFreshView(ctx) // The labels, and what is unborn, are saved from the catalog alone.
	q, err := n.member.Queue(ctx, name)
	if err != nil {
		return api.SavedQueue{}, err
	}
	v := n.member.View()
	out := api.SavedQueue{Fleet: v.Fleet().String(), ID: q.ID, Options: q.Options, Replicas: q.Replicas, Witnesses: q.Witnesses}
	out.Labels = q.Labels
	for _, shard := range q.Shards {
		_, leader, _, _ := n.raft.Leader(shard)
		placement, placed := now.Placement(shard)
		p := api.SavedPartition{Shard: shard, Unborn: fresh && placed && placement.Unborn() && n.raft.Cold().On()}
		var last, cutOff []string
		for _, r := range n.member.FullReplicas(shard) {
			h, ok := v.Host(r.Host)
			at := cmp.Or(address.Told(h.ClientAddr), api.RelayAddr(ctx, r.Host))
			switch {
			case ok && n.member.Withholds(r.Host, shard) && n.Alive(r.Host):
				p.WithheldAPIs = append(p.WithheldAPIs, at)
			case !ok:
			case !n.Serves(r.Host, shard) && !(p.Unborn && n.Alive(r.Host)):
				if n.member.BehindPeerCut(r.Host) && !n.member.Withholds(r.Host, shard) {
					cutOff = append(cutOff, at) // The client has a connection of its own.
				}
			case r.Host == leader:
				last = append(last, at)
			default:
				p.APIs = append(p.APIs, at)
			}
		}
		p.APIs = slices.Concat(p.APIs, last, cutOff)
		out.Partitions = append(out.Partitions, p)
	}
	return out, nil
}

// SaveShard implements api.Snapshots. A cold partition stays cold if a majority confirms that its state is current.
func (n *Node) SaveShard(ctx context.Context, name string, number uint32, w io.Writer) error {
	_, shard, err := n.member.Locate(ctx, name, &number)
	if err != nil {
		return toClient(err)
	}
	var cold *queue.Frozen
	save := func(part *partition.Partition) error {
		return part.Save(ctx, w, func(s partition.State, w io.Writer) error {
			if !part.IsCold() {
				return n.streamState(ctx, shard, s.Freeze(), w)
			}
			cold = s.Freeze() // A wake waits for this call, so the stream comes afterwards.
			return nil
		})
	}
	if note, isCold := n.raft.Cold().Note(shard); isCold && note.Applied == 0 {
		_, err = n.member.Wake(ctx, shard) // An older client takes no unborn partition.
	}
	if err == nil {
		err = n.member.Read(ctx, shard, save)
	}
	if cold == nil {
		return toClient(err)
	}
	if err = n.streamState(ctx, shard, cold, w); err == nil && n.member.Withholds(n.id, shard) {
		return n.member.Divergent(shard)
	}
	return err
}

// streamState writes a state, and closes it.
func (n *Node) streamState(ctx context.Context, shard uint64, z *queue.Frozen, w io.Writer) error {
	defer func() { _ = z.Close() }()
	if z.Meta.Applied == 0 { // its leader is about to give it its options
		return &code.Error{Code: code.Unavailable, Effect: code.EffectNone, RetryAfterMs: 300}
	}
	err := new(swarm.Installer).Save(w, shard, uint64(z.Meta.Applied), z.Meta.FormatLevel, z.Each, ctx.Done())
	if err != nil && queueSchema.IsDamage(err) {
		_ = n.raft.Cold().Wake(ctx, shard) // Only a running replica is healed. The scrub tries again.
	}
	n.raft.ReadFailed(shard, err)
	return err
}

// stagingName is the name under which a restore fills its queue: another restore of the same backup under another name gets another
// one, and a repeated one finds what it has made.
func stagingName(r api.Restore) string {
	h := fnv.New64a()
	_, _ = h.Write([]byte(r.Tenant + "\x00" + r.Name))
	return fmt.Sprintf("%016x-%016x", r.BackupID, h.Sum64())
}

// restoreAttempts is how often one restore may be aborted, or its queue deleted, and begun again.
const restoreAttempts = 1 << 10

// restoreOperation is the first operation id of the creations of a restore's queue, of which each attempt takes the next one: an id
// names one creation for ever. So the queue is known as the restore's also under its own name.
func restoreOperation(r api.Restore) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(stagingName(r)))
	return (h.Sum64() | restoreAttempts) &^ (restoreAttempts - 1)
}

// restored says whether a queue is what a restore has made.
func restored(q catalog.Queue, r api.Restore) bool {
	return q.OperationID/restoreAttempts == restoreOperation(r)/restoreAttempts
}

// staged finds the queue that a restore fills.
func (n *Node) staged(ctx context.Context, r api.Restore) (catalog.Queue, error) {
	name := stagingName(r)
	if q, ok := n.member.View().Queue(catalog.StagingTenant, name); ok {
		return q, nil
	}
	v, err := n.raft.ReadCatalog(ctx)
	if err != nil {
		return catalog.Queue{}, err
	}
	if q, ok := v.Queue(catalog.StagingTenant, name); ok {
		return q, nil
	}
	return catalog.Queue{}, code.New(code.UnknownQueue, "no restore of this backup as %s is under way: start it "+
		"again", r.Name)
}

// BeginRestore implements api.Snapshots.
func (n *Node) BeginRestore(ctx context.Context, r api.BeginRestore) (int, bool, error) {
	v, err := n.raft.ReadCatalog(ctx)
	if err != nil {
		return 0, false, err
	}
	have, taken := v.Queue(r.Tenant, r.Name)
	switch {
	case taken && restored(have, r.Restore):
		return len(have.Shards), true, nil
	case taken && have.ID != r.Replace:
		return 0, false, code.New(code.QueueExistsMismatch, "queue %s exists: restore as another name, or delete it", r.Name)
	case !taken && r.Replace != 0:
		return 0, false, code.New(code.MutationFenced, "queue %s, which was to be replaced, does not exist", r.Name)
	}
	if err := r.Options.Validate(); err != nil {
		return 0, false, code.New(code.InvalidArgument, "options: %v", err)
	}
	queues, partitions := 1, int(max(r.Options.Partitions, 1))
	if taken {
		queues, partitions = 0, partitions-len(v.AllShards(have))
	}
	if queues > 0 || partitions > 0 {
		if err := v.MayOwn(r.Tenant, queues, partitions); err != nil {
			return 0, false, err
		}
	}
	q, err := n.stage(ctx, r)
	if err != nil {
		return 0, false, err
	}
	n.member.AwaitServed(ctx, q)
	return len(q.Shards), false, nil
}

// stage creates the queue that a restore fills, or finds it. A single server's queue gets the layout of this fleet.
func (n *Node) stage(ctx context.Context, r api.BeginRestore) (q catalog.Queue, err error) {
	if r.Replicas == 1 && r.Witnesses == 0 {
		r.Replicas = 0
		if begun, ok := n.raft.Catalog().Queue(catalog.StagingTenant, stagingName(r.Restore)); ok {
			r.Replicas, r.Witnesses = begun.Replicas, begun.Witnesses
		}
	}
	for attempt := range uint64(restoreAttempts) {
		q, err = n.inLayout(ctx, catalog.CreateQueue{
			OperationID: restoreOperation(r.Restore) + attempt, Tenant: catalog.StagingTenant, Name: stagingName(r.Restore),
			Options: r.Options, Replicas: r.Replicas, Witnesses: r.Witnesses, Labels: labelSet(r.Labels),
		})
		if !code.Is(err, code.MutationFenced) {
			break
		}
	}
	return q, err
}

// restoring returns a partition of a restore if this host leads it.
func (n *Node) restoring(ctx context.Context, r api.Restore, number uint32) (*partition.Partition, error) {
	q, err := n.staged(ctx, r)
	if err != nil {
		return nil, err
	}
	shard, err := n.member.ShardOf(q, &number)
	if err != nil {
		return nil, err
	}
	part, err := n.member.Wake(ctx, shard)
	if err != nil {
		return nil, err
	}
	return part, part.MustLead()
}

// FinishRestore implements api.Snapshots.
func (n *Node) FinishRestore(ctx context.Context, r api.Restore, replace uint64) (uint64, error) {
	v, err := n.raft.ReadCatalog(ctx)
	if err != nil {
		return 0, err
	}
	if q, ok := v.Queue(r.Tenant, r.Name); ok && restored(q, r) {
		return q.ID, nil
	}
	q, err := n.staged(ctx, r)
	if err != nil {
		return 0, err
	}
	done, err := n.quotas.AdmitRestore(ctx, r.Tenant, q, replace)
	if err != nil {
		return 0, err
	}
	defer done()
	_, err = n.member.Change(ctx, &catalog.MoveQueue{
		ExpectedID: q.ID, FromTenant: q.Tenant, FromName: q.Name, ToTenant: r.Tenant, ToName: r.Name, ReplaceID: replace,
	})
	return q.ID, err
}

// AbortRestore implements api.Snapshots.
func (n *Node) AbortRestore(ctx context.Context, r api.Restore) error {
	q, err := n.staged(ctx, r)
	if err != nil {
		return err
	}
	return n.raft.DeleteQueue(ctx, catalog.DeleteQueue{OperationID: partition.Operation(0), Tenant: q.Tenant, Name: q.Name, ExpectedID: q.ID})
}

// RestoreStatus implements api.Snapshots.
func (n *Node) RestoreStatus(ctx context.Context, r api.Restore, partition uint32) (api.RestoreStatus, error) {
	part, err := n.restoring(ctx, r, partition)
	if err != nil {
		return api.RestoreStatus{}, err
	}
	return part.RestoreStatus(ctx)
}

// ImportChunk implements api.Snapshots.
func (n *Node) ImportChunk(ctx context.Context, r api.Restore, partition uint32, c queue.Import) (uint64, error) {
	part, err := n.restoring(ctx, r, partition)
	if err != nil {
		return 0, err
	}
	return part.ImportChunk(ctx, partition, c)
}

// RecoverPartition implements api.Snapshots.
func (n *Node) RecoverPartition(ctx context.Context, r api.Restore, partition uint32) (uint64, error) {
	part, err := n.restoring(ctx, r, partition)
	if err != nil {
		return 0, err
	}
	return part.Recover(ctx, partition)
}
