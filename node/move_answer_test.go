package node

import (
	"fmt"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// The new home hears of a move later than the witness that commits it, and must not send a consumer back meanwhile.
func TestNewHomeKnowsOfAMoveThatWasAnswered(t *testing.T) {
	fleettest.Run(t, testNewHomeKnowsOfAMoveThatWasAnswered)
}

func testNewHomeKnowsOfAMoveThatWasAnswered(t *testing.T) {
	net := faultnet.New(1)
	hosts := openFleet(t, layoutOf{full: 2, witnesses: 1, adjust: func(c *host.Config) { c.Faults = net }}, time.Minute)
	d, ctx := hosts.dev(), hosts.ctx
	f := &partitionFleet{T: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}
	f.c = f.client(client.Options{})
	for partitions := range uint32(2) {
		name := fmt.Sprint("q", partitions)
		net.Heal()
		f.queue(name, partitions+1, nil)
		f.groupAt(name, 1)
		net.Both(1, 2, faultnet.Rule{Delay: 30 * time.Millisecond, Only: faultnet.Entries})
		for move := range 4 {
			to, asked := 2-move%2, 1+move/2
			_, err := f.groupsAt(asked).MoveGroup(f.ctx, connect.NewRequest(
				&tierqv1.MoveGroupRequest{Queue: name, Name: "g", ToHost: uint64(to)}))
			require.NoError(t, err)
			for p := range partitions + 1 {
				_, err = f.groupsAt(to).Receive(f.ctx, connect.NewRequest(
					&tierqv1.ReceiveRequest{Queue: name, Group: "g", Partition: &p, WaitMs: new(uint32(0))}))
				require.NoError(t, err, "%s/%d, moved to host %d at host %d", name, p, to, asked)
			}
		}
	}
}
