package node

import (
	"context"
	"errors"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/swarm"
)

// fetchSchema takes a record that does not decode, or a wrong count, for damage too: such a source must scrub.
var fetchSchema = swarm.Schema{
	VerifyPair: queue.VerifyPair,
	IsDamage:   func(err error) bool { return queueSchema.IsDamage(err) || errors.Is(err, queue.ErrCorrupt) },
}

func newCensus() swarm.Census { return new(queue.Census) }

// storeFetcher implements host.Fetcher.
type storeFetcher struct{ fetcher *swarm.Fetcher }

func (f storeFetcher) Fetch(ctx context.Context, o host.FetchOrder) (host.Fetched, error) {
	got, err := f.fetcher.Fetch(ctx, swarm.Order{
		Shard: o.Shard, MinIndex: o.MinIndex, Own: newFetchState(o.Own), Heal: o.Heal, Stage: fetchStage{o.Stage},
		Sources: o.Sources, Room: o.Room, Progress: func(p swarm.Progress) { o.Progress(reportedProgress(p)) },
	})
	out := host.Fetched{Index: got.Index, Anchor: got.Anchor, Whole: got.Whole}
	for _, r := range got.Drop {
		out.Drop = append(out.Drop, store.Range(r))
	}
	return out, err
}

func reportedProgress(p swarm.Progress) peer.FetchProgress {
	out := peer.FetchProgress{Phase: p.Phase, Steps: p.Steps,
		MissingBytes: p.MissingBytes, FetchedBytes: p.FetchedBytes, ReusedBytes: p.ReusedBytes}
	for _, s := range p.Sources {
		out.Sources = append(out.Sources, peer.FetchSource{Host: s.Host, Bytes: s.Bytes, LeftOut: s.LeftOut})
	}
	return out
}

// fetchState implements swarm.State.
type fetchState struct{ queue.Inventory }

func newFetchState(s *store.Snapshot) fetchState { return fetchState{queue.Inventory{Snapshot: s}} }

func (s fetchState) Cursor(r swarm.Range) (swarm.Cursor, error) {
	return s.Snapshot.NewIter(r.Lower, r.Upper)
}

func (s fetchState) Position() (swarm.Position, error) {
	meta, _, err := queue.PositionOf(s.Snapshot)
	if err != nil {
		return swarm.Position{}, err
	}
	lineage, err := s.Lineage()
	return swarm.Position{Index: uint64(meta.Applied), Last: uint64(meta.Last), Lineage: lineage}, err
}

func (s fetchState) Sizes(split uint64) (total, above, inPlaceUpTo uint64, err error) {
	return s.Inventory.Sizes(queue.Address(split))
}

func (s fetchState) Close() error { return s.Snapshot.Close() }

// fetchStage implements swarm.Stage.
type fetchStage struct{ *store.Stage }

func (s fetchStage) Cursor(r swarm.Range) (swarm.Cursor, error) { return s.NewIter(r.Lower, r.Upper) }

func (s fetchStage) Write(remove []swarm.Range, pairs swarm.Each) error {
	b := s.NewBatch()
	for _, r := range remove {
		b.DeleteRange(r.Lower, r.Upper)
	}
	if err := pairs(func(key, value []byte) error { b.Set(key, value); return nil }); err != nil {
		return errors.Join(err, b.Close())
	}
	return s.Commit(b)
}
