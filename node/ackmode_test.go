package node

import (
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// The options of an ack reach a home on another host, by a call and by a stream.
func testForwardedAckOptions(f *partitionFleet) {
	f.queue("modes", 1, nil)
	_, err := f.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{
		Queue: "modes", Name: "g", HomeHost: 2, Config: &tierqv1.GroupConfig{LeaseMs: 3_600_000, Fair: true}})
	require.NoError(f, err)
	_, err = f.c.Publish(f.ctx, "modes", client.Message{}, client.Message{})
	require.NoError(f, err)
	c := f.onlyHostOne(true)
	var receipts []string
	for len(receipts) < 2 {
		ds, err := c.Receive(f.ctx, "modes", "g", client.ReceiveOptions{})
		require.NoError(f, err)
		for _, d := range ds {
			receipts = append(receipts, d.Receipt)
		}
	}
	_, err = c.Nack(f.ctx, "modes", "g", time.Hour, "", receipts...)
	require.NoError(f, err)
	_, err = c.AckWith(f.ctx, "modes", "g", client.AckOptions{AcrossHomes: true, LiveLease: true}, receipts[0])
	require.True(f, code.Is(err, code.UnknownDelivery), "%v", err)

	for _, host := range []uint64{1, 2} {
		_, err = f.c.MoveGroup(f.ctx, "modes", "g", host)
		require.NoError(f, err)
	}
	_, err = c.Ack(f.ctx, "modes", "g", receipts[0])
	require.True(f, code.Is(err, code.StaleOwner), "%v", err)
	for _, already := range []bool{false, true} {
		got, err := c.AckWith(f.ctx, "modes", "g", client.AckOptions{AcrossHomes: true}, receipts[0])
		require.NoError(f, err)
		require.Equal(f, already, got[0].Already)
	}
	got, _ := c.Extend(f.ctx, "modes", "g", time.Hour, receipts...)
	require.Equal(f, []bool{true, false}, []bool{got[0].Already, got[1].Already})

	stream := f.forwardedStream("modes")
	require.NoError(f, stream.Send(&tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Settle{
		Settle: &tierqv1.ConsumeSettle{Id: 1, Kind: "ack", Receipts: receipts[1:], Patient: true, AcrossHomes: true}}}))
	for {
		resp, err := stream.Receive()
		require.NoError(f, err)
		if settled := resp.GetSettled(); settled != nil {
			require.Zero(f, settled.Results[0].Code, settled.Results[0].Text)
			return
		}
	}
}
