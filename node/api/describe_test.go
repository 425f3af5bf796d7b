package api

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// describer is a lister whose queue has two partitions, both led by host 2.
type describer struct{ lister }

func (*describer) PartitionCount(context.Context, string) (uint32, <-chan struct{}) { return 2, nil }

func (*describer) LocateQueue(_ context.Context, name string) (QueueInfo, error) {
	return QueueInfo{Name: name, Partitions: []PartitionInfo{{LeaderHost: 2}, {Number: 1, LeaderHost: 2}}}, nil
}

func (d *describer) DescribeQueue(ctx context.Context, name string, p Partition) (QueueInfo, error) {
	info, _ := d.LocateQueue(ctx, name)
	if p == nil {
		return QueueInfo{}, &SeveralError{info}
	}
	groups, err := d.ListGroups(ctx, name, p)
	info.Groups = groups[:1] // Its home is host 1.
	return info, err
}

func TestDescribeQueueHasTheLeasesOfTheHostThatWasAsked(t *testing.T) {
	fleettest.Run(t, testDescribeQueueHasTheLeasesOfTheHostThatWasAsked)
}

func testDescribeQueueHasTheLeasesOfTheHostThatWasAsked(t *testing.T) {
	leader := serve(t, Options{Backend: &describer{lister{self: 2}}})
	c := h2Client(t)
	forward := func(uint64) (*http.Client, string) { return c, leader.URL }
	home := serve(t, Options{Backend: &describer{lister{self: 1}}, Forward: forward})
	_, out := post(t, home, "QueueService/DescribeQueue", `{"name":"q"}`)
	group := out["queue"].(map[string]any)["groups"].([]any)[0]
	require.Equal(t, "20", group.(map[string]any)["inFlight"], "10 in each partition")
}
