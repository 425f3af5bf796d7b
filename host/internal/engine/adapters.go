package engine

import (
	"context"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
)

// This file implements the interfaces through which packages without dragonboat, such as fleetview, use the engine.

// HostOf returns the host of a replica, if the engine has seen that replica in a membership or a message.
func (e *Engine) HostOf(shard uint64, id queue.ReplicaID) (uint64, bool) {
	return e.registry.HostOf(shard, uint64(id))
}

// Applied returns the applied index of this host's full replica of a shard, and whether that replica runs. For the
// catalog it returns the end of the log.
func (e *Engine) Applied(shard uint64) (index uint64, runs bool) {
	run, err := e.FullReplica(shard)
	if err != nil {
		return 0, false
	}
	if shard == catalog.ShardID {
		index, _ = run.LastEntry()
		return index, true
	}
	return run.applied.Load(), true
}

// Withheld reports whether this host's replica of a shard must serve nothing, and whether that replica runs.
func (e *Engine) Withheld(shard uint64) (withheld, runs bool) {
	v, runs := e.replicas.Load(shard)
	return runs && v.(*Replica).Withheld(), runs
}

// FirstIndex returns the first index in the log of this host's replica of a shard.
func (e *Engine) FirstIndex(shard uint64) (uint64, error) {
	own, _ := e.SelfReplica(shard)
	return e.FirstIndexOf(shard, uint64(own))
}

// FirstIndexOf is FirstIndex, but fails if the running replica has another id.
func (e *Engine) FirstIndexOf(shard, replica uint64) (first uint64, err error) {
	err = e.readLog(shard, replica, func(log dragonboat.ReadonlyLogReader) error {
		first, _ = log.GetRange()
		return nil
	})
	return first, err
}

// Term returns the term of an entry in a running replica's log.
func (e *Engine) Term(shard, replica, index uint64) (term uint64, err error) {
	err = e.readLog(shard, replica, func(r dragonboat.ReadonlyLogReader) error {
		term, err = r.Term(index)
		return err
	})
	return term, err
}

// Entries returns the saved entries from first to last of a running replica's log, up to maxBytes. Package flow reads
// them for a follower that lags.
func (e *Engine) Entries(shard, replica, first, last, maxBytes uint64) (entries []raftpb.Entry, err error) {
	err = e.readLog(shard, replica, func(r dragonboat.ReadonlyLogReader) error {
		// The entry with the index first may not be saved yet, because a shard's only voter commits an entry before it
		// saves the entry.
		if _, saved := r.GetRange(); saved >= first {
			entries, err = r.Entries(first, min(last, saved)+1, maxBytes)
			return err
		}
		return dragonboat.ErrInvalidRange
	})
	return entries, err
}

func (e *Engine) readLog(shard, replica uint64, f func(dragonboat.ReadonlyLogReader) error) error {
	if !e.gate.enter() {
		return task.ShuttingDown()
	}
	defer e.gate.leave()
	r, err := e.nodeHost.GetLogReader(shard)
	if err != nil {
		return err
	}
	if id, _ := e.SelfReplica(shard); uint64(id) != replica {
		return NotReplica(shard)
	}
	return f(r)
}

// catalogReplica implements fleetview.Replica.
type catalogReplica struct{ engine *Engine }

// CatalogReplica returns this host's replica of the catalog, as the catalog's client uses it.
func (e *Engine) CatalogReplica() fleetview.Replica { return catalogReplica{e} }

func (c catalogReplica) FullID() (queue.ReplicaID, bool) {
	v, _ := c.engine.replicas.Load(catalog.ShardID)
	if run, ok := v.(*Replica); ok && !run.Witness {
		return run.ID, true
	}
	return 0, false
}

func (c catalogReplica) View() *catalog.View { return c.engine.Catalog.View() }

func (c catalogReplica) Propose(ctx context.Context, command []byte) ([]byte, error) {
	timeout, err := c.engine.timeout(ctx, catalog.ShardID)
	if err != nil {
		return nil, err
	}
	p, err := c.engine.ProposeAsync(catalog.ShardID, command, timeout)
	if err != nil {
		return nil, err
	}
	raw, err := p.wait(ctx)
	return raw.Data, err
}

func (c catalogReplica) ReadIndex(ctx context.Context) error {
	return c.engine.ReadIndex(ctx, catalog.ShardID)
}
