package partition

import (
	"context"
	"fmt"
	"io"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Save has stream write the state after a barrier. The writes fail once the replica is withheld.
func (p *Partition) Save(ctx context.Context, w io.Writer, stream func(State, io.Writer) error) error {
	barrier, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if err := p.Barrier(barrier); err != nil {
		return err
	}
	return p.fence.or(stream(p.reader, fencedWriter{w, &p.fence}))
}

// RestoreStatus says how far the restore into the partition is.
func (p *Partition) RestoreStatus(ctx context.Context) (api.RestoreStatus, error) {
	if err := p.raft.ReadIndex(ctx); err != nil {
		return api.RestoreStatus{}, err
	}
	st := api.RestoreStatus{Shard: p.shard}
	if at, ok := p.reader.Importing(); ok {
		st.Next, st.Loaded = at.Next, at.Loaded
		return st, nil
	}
	st.Recovered = p.reader.Meta().RecoveryNumber > 0
	st.Loaded = st.Recovered
	return st, nil
}

// ImportChunk commits one chunk of a backup, and returns the number of the next.
func (p *Partition) ImportChunk(ctx context.Context, partition uint32, c queue.Import) (uint64, error) {
	if low := p.raft.LowSpace(); low != 0 {
		return 0, &code.Error{Code: code.StorageHighWatermark, Effect: code.EffectNone, Text: fmt.Sprintf("the disk "+
			"of host %d is nearly full: add space, and repeat the restore, which resumes", low)}
	}
	if err := p.mayImport(ctx, &c); err != nil {
		return 0, err
	}
	res, err := p.carried(ctx, &queue.Retention{Stamp: p.raft.Stamp(), Import: &c})
	if code.Is(err, code.MutationFenced) {
		return 0, code.New(code.MutationFenced, "partition %d is at chunk %d of its restore: repeat the restore, "+
			"which resumes there", partition, res.Version)
	}
	return res.Version, err
}

// Recover ends a restore that has all chunks, and returns the recovery number.
func (p *Partition) Recover(ctx context.Context, partition uint32) (uint64, error) {
	if err := p.raft.ReadIndex(ctx); err != nil {
		return 0, err
	}
	number := p.reader.Meta().RecoveryNumber
	at, importing := p.reader.Importing()
	switch {
	case !importing && number > 0:
		return number, p.forgetSavedOutboxes(ctx) // it came before
	case !importing || !at.Loaded:
		return 0, code.New(code.MutationFenced, "partition %d has not got all chunks: repeat the restore, which "+
			"resumes", partition)
	}
	res, err := p.carried(ctx, &queue.Retention{Stamp: p.raft.Stamp(), Recover: &queue.Recovery{Expected: number}})
	if err != nil {
		return res.Version, err
	}
	return res.Version, p.forgetSavedOutboxes(ctx)
}
