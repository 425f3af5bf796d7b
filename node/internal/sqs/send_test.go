package sqs

import (
	"context"
	"fmt"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// failingQueues answers publishes with its faults in turn, and notes how each was numbered.
type failingQueues struct {
	tierqv1connect.QueueServiceHandler
	faults []error
	seen   []string
	ids    map[uint64]bool
}

func (f *failingQueues) Publish(_ context.Context,
	r *connect.Request[tierqv1.PublishRequest]) (*connect.Response[tierqv1.PublishResponse], error) {
	m := r.Msg
	f.ids[m.ProducerId] = true
	f.seen = append(f.seen,
		fmt.Sprintf("partition %d epoch %d seq %d", m.GetPartition(), m.ProducerEpoch, m.Messages[0].Seq))
	return nil, f.faults[len(f.seen)-1]
}

func TestSendKeepsItsSeqOnceItMayBeStored(t *testing.T) {
	none, full := code.New(code.NoLeader, ""), code.New(code.QueueFull, "")
	queues := &failingQueues{ids: map[uint64]bool{}, faults: []error{
		none, code.Maybe(code.QuorumLost, nil, ""), none, full, code.New(code.ProducerEpochStale, ""), full,
	}}
	turn := uint32(0)
	c := &call{front: &front{Options: Options{Services: api.Services{
		Queues: queues, Turn: func(context.Context, string, int) uint32 { turn++; return turn },
	}}}}
	for range 2 {
		q := target{catalog.Queue{Name: "q", Shards: make([]uint64, 8)}}
		require.Equal(t, full, c.send(t.Context(), q, []*outgoing{{message: &tierqv1.OutMessage{}}}))
	}
	require.Equal(t, []string{
		"partition 1 epoch 1 seq 1",
		"partition 2 epoch 2 seq 2", "partition 2 epoch 2 seq 2", "partition 2 epoch 2 seq 2",
		"partition 3 epoch 3 seq 3", "partition 4 epoch 4 seq 4",
	}, queues.seen)
	require.Len(t, queues.ids, 1, "the second send takes the producer of the first")
	require.NotContains(t, queues.ids, uint64(0))
}
