package partition

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// leadingAt is a leadingRaft at a time.
type leadingAt struct {
	*leadingRaft
	now queue.Stamp
}

func (r leadingAt) Stamp() queue.Stamp { return r.now }

// A full queue rests for four days. Then its first group skips what is stored.
func TestSkippedMessagesMakeRoomAfterALongRest(t *testing.T) {
	const created = 4 * queue.Day
	m, o, c := queuetest.New(t), queue.QueueOptions{MaxMessages: 1}, queue.GroupConfig{}
	o.EnsureDefaults()
	c.EnsureDefaults()
	m.Do(&queue.Retention{Stamp: 1, Options: &o, FormatLevel: queue.MaxFormatLevel(), Binding: true})
	enqueue := func(at queue.Stamp) code.Code {
		return m.Do(&queue.Enqueue{Stamp: at, Publishes: []queue.Publish{publishOf("m")}}).Publishes[0].Messages[0].Code
	}
	require.Equal(t, code.OK, enqueue(1))
	m.Do(&queue.Group{Stamp: created, Op: queue.GroupCreate, OperationID: 1, Name: "g", FirstHome: 1, Config: c,
		Start: queue.Start{Kind: queue.StartLatest}})

	log, request := newFakeLog(), api.Publish{Publish: publishOf("m")}
	p, raft := strictPartition(log)
	p.reader, raft.m = m, m
	p.raft = leadingAt{raft, created + queue.SetUpMs - 1}
	require.False(t, p.keepsTooLong(m.Meta()))

	p.raft = leadingAt{raft, created + queue.SetUpMs}
	require.False(t, p.Begin(t.Context(), &request, time.Now().Add(time.Hour), nil))
	outcome := make(chan error)
	go func() { _, err := p.Publish(t.Context(), request); outcome <- err }()
	proposal := log.wait(1)
	require.Equal(t, code.OK, enqueue(p.raft.Stamp()))
	proposal.done(queue.Result{}, 0, code.New(code.Unavailable, "the test is over"))
	require.Error(t, <-outcome)
}

func rightTime(now queue.Stamp) host.ShardTime {
	return host.ShardTime{Stamp: now, Wall: now, Latest: now}
}

func (r fakeRaft) Time() host.ShardTime  { return rightTime(r.Stamp()) }
func (r raftAt) Time() host.ShardTime    { return rightTime(r.Stamp()) }
func (r leadingAt) Time() host.ShardTime { return rightTime(r.Stamp()) }
