package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

var ofSQS = queue.Message{Headers: []queue.Header{{Name: queue.SQSHeader}}}

// retaining is a shard with one group and a time to live of a minute.
type retaining struct {
	*queuetest.Machine
	t *testing.T
}

func newRetaining(t *testing.T, level uint32) retaining {
	m := shardAt(t, level, queue.QueueOptions{TTLMs: 60_000})
	create := &queue.Group{Stamp: t0, Op: queue.GroupCreate, OperationID: 1, Name: "g", FirstHome: 1}
	create.Config.EnsureDefaults()
	require.Equal(t, code.OK, m.Do(create).Code)
	t.Cleanup(m.RequireSame)
	return retaining{m, t}
}

func (r retaining) setTTL(at queue.Stamp, ms uint64) {
	o := r.Meta().Options
	o.TTLMs = ms
	require.Equal(r.t, code.OK, r.Do(&queue.Retention{Stamp: at, Options: &o}).Code)
}

// left does the chores of a time, and returns the messages that still wait.
func (r retaining) left(at queue.Stamp) []queue.Address {
	c, err := r.Chores(at, 0)
	require.NoError(r.t, err)
	require.Equal(r.t, code.OK, r.Do(c.Retention(at)).Code)
	return waiting(r.t, r.Machine, 1)
}

// end returns when a message expires, on which all reads must agree.
func (r retaining) end(a queue.Address) queue.Stamp {
	m, _, err := r.Message(a)
	require.NoError(r.t, err)
	head, _, err := r.Head(a)
	require.NoError(r.t, err)
	browsed, _, err := r.Browse(a, 1, 1<<20)
	require.NoError(r.t, err)
	listed, _, err := r.Deliverables(1, a, 1, true)
	require.NoError(r.t, err)
	require.Equal(r.t, []queue.Stamp{m.ExpiresAt, m.ExpiresAt}, []queue.Stamp{head.ExpiresAt, browsed[0].ExpiresAt})
	require.Equal(r.t, m.LifeEnd(listed[0].Retry), listed[0].ExpiresAt)
	return listed[0].ExpiresAt
}

func TestALongerTimeToLiveHoldsForMessagesOfSQS(t *testing.T) {
	for _, level := range []uint32{queue.LevelDispatch, queue.LevelCollect} {
		r := newRetaining(t, level)
		put(r.Machine, t0, ofSQS, queue.Message{})
		r.setTTL(t0+30_000, 600_000)
		require.Equal(t, []queue.Stamp{t0 + 600_000, t0 + 60_000}, []queue.Stamp{r.end(1), r.end(2)})
		require.Equal(t, []queue.Address{1}, r.left(t0+100_000))
		r.setTTL(t0+100_000, 0)
		require.Zero(t, r.end(1))
		require.Equal(t, []queue.Address{1}, r.left(t0+700_000))
		r.setTTL(t0+700_000, 800_000)
		require.Equal(t, []queue.Address{1}, r.left(t0+799_999))
		require.Empty(t, r.left(t0+800_000))
	}
}

// A command that was decided before the change must have the same effect in every version that applies the level.
func TestApplyKeepsALengthenedMessageFromLevel7On(t *testing.T) {
	for level, want := range map[uint32]int{queue.LevelDispatch: 0, queue.LevelCollect: 1} {
		r := newRetaining(t, level)
		put(r.Machine, t0, ofSQS)
		r.setTTL(t0+30_000, 600_000)
		r.Do(&queue.Retention{Stamp: t0 + 70_000, Reclaim: []queue.Address{1}})
		require.Len(t, waiting(t, r.Machine, 1), want)
	}
}

func TestALongerTimeToLiveBringsNoMessageBack(t *testing.T) {
	r := newRetaining(t, queue.LevelCollect)
	put(r.Machine, t0, ofSQS, ofSQS)
	put(r.Machine, t0+20_000, ofSQS)
	decide(t, r.Machine, t0+20_000, 1, queue.ExpireDead)
	r.setTTL(t0+61_000, 600_000)
	require.Equal(t, []queue.Address{3}, r.left(t0+61_000))

	decide(t, r.Machine, t0+70_000, 1, queue.ExpireRedrive)
	require.Equal(t, t0+670_000, r.end(1), "a redrive begins a life of the present length")
	require.Equal(t, []queue.Address{1}, r.left(t0+669_999))
	require.Empty(t, r.left(t0+670_000))
}
