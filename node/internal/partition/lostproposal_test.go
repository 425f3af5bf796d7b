package partition

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
	"github.com/tierq/tierq/queue/queuetest"
)

// electionsOf returns a function that tells a partition of its next term.
func electionsOf(t *testing.T, p *Partition) (elect func()) {
	state, barrier := queuetest.New(t), func(context.Context) error { return nil }
	keeper, err := home.NewKeeper(home.Options{
		Shard: p.shard, Self: p.self, Reader: state, Propose: p.proposeForHome, ReadIndex: barrier, Stamp: p.raft.Stamp,
		Boot: p.boot, ReceiptKey: make([]byte, 32),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, keeper.Close(context.Background())) })
	p.keeper, p.outbox = keeper, outbox.New(outbox.Options{Shard: p.shard, Self: p.self, State: state, Now: p.boot})
	t.Cleanup(p.outbox.Close)
	var term uint64
	return func() {
		term++
		p.LeaderChanged(p.self, term)
		synctest.Wait()
	}
}

func TestNoPublishWaitsForTheProposalsOfAFormerLeader(t *testing.T) {
	inPair(t, func(t *testing.T, p *Partition, _ *leadingRaft, log *fakeLog) {
		elect := electionsOf(t, p)
		var lost []<-chan error
		for range pipelineDepth {
			lost = append(lost, publishLater(t.Context(), p, nil))
			elect()
		}
		require.Len(t, log.proposals, pipelineDepth, "a publish that comes after the change leaves at once")

		late, waiting := publishLater(t.Context(), p, nil), publishLater(t.Context(), p, nil)
		require.Len(t, log.proposals, pipelineDepth+1)
		elect()
		require.Len(t, log.proposals, pipelineDepth+2, "a publish that waited leaves at the change")

		next := publishLater(t.Context(), p, nil)
		log.wait(pipelineDepth + 1).answer(1)
		require.NoError(t, <-late, "the new leader may still commit a former proposal")
		require.Len(t, log.proposals, pipelineDepth+2, "that answer makes no room")
		log.wait(pipelineDepth + 2).answer(2)
		require.NoError(t, <-waiting)
		log.wait(pipelineDepth + 3).answer(3)
		require.NoError(t, <-next)

		for i, outcome := range lost {
			require.False(t, p.batcher.empty())
			log.wait(i+1).done(queue.Result{}, 0, code.Maybe(code.QuorumLost, nil, ""))
			require.True(t, code.Is(<-outcome, code.QuorumLost))
		}
		require.True(t, p.batcher.empty())
	})
}

// droppingRaft leads in term 1, and answers no proposal.
type droppingRaft struct {
	fakeRaft
	waits int
}

func (r *droppingRaft) ReadIndex(context.Context) error { return nil }

func (r *droppingRaft) Propose(ctx context.Context, _ []byte) (queue.Result, error) {
	r.waits++
	<-ctx.Done()
	return queue.Result{}, code.Maybe(code.QuorumLost, ctx.Err(), "")
}

func TestARoundEndsWithItsLeader(t *testing.T) {
	// The engine may know of a term before the partition is told.
	for told, want := range map[uint64]time.Duration{1: time.Second, 0: proposeTimeout} {
		inPair(t, func(t *testing.T, p *Partition, _ *leadingRaft, _ *fakeLog) {
			r := &droppingRaft{fakeRaft: fakeRaft{leader: 1}}
			p.raft, p.reader = r, queuetest.New(t)
			p.configured.Store(false)
			p.leadership.elected(told)
			time.AfterFunc(time.Second, func() { p.leadership.elected(told + 1) })
			began := time.Now()
			(&housekeeper{Partition: p, balancer: &balancer{}}).round(t.Context(), assign.Shard{})
			require.NotZero(t, r.waits)
			require.Equal(t, want, time.Since(began))
		})
	}
}
