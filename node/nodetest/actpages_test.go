package nodetest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// stuckKey has n messages "old" of one key, the first in a long backoff, and then the message "new".
func stuckKey(t *testing.T, n int, deadLetterQueue string) rig {
	r := newRig(t, New, client.QueueSpec{KeyOrder: true}, client.GroupSpec{})
	require.NoError(t, r.Client.EnsureQueue(t.Context(), "dead", client.QueueSpec{}))
	require.NoError(t, r.Client.EnsureGroup(t.Context(), "q", "g", client.GroupSpec{DeadLetterQueue: deadLetterQueue}))
	messages := make([]client.Message, n)
	for i := range messages {
		messages[i] = client.Message{Key: []byte("k"), Body: fmt.Append(nil, "old", i)}
	}
	for batch := range slices.Chunk(messages, 500) {
		_, err := r.Client.Publish(t.Context(), "q", batch...)
		require.NoError(t, err)
	}
	r.publish(client.Message{Key: []byte("k"), Body: []byte("new")})
	_, err := r.Client.Nack(t.Context(), "q", "g", 6*time.Hour, "stuck", r.awaitMessage().Receipt)
	require.NoError(t, err)
	return r
}

func (r rig) awaitMessage() *client.Delivery {
	var got []*client.Delivery
	require.Eventually(r.t, func() bool { got = r.receive(1); return len(got) > 0 }, patience, time.Millisecond)
	require.Len(r.t, got, 1)
	return got[0]
}

func (r rig) act(req *tierqv1.ActOnMessagesRequest) (changed int) {
	req.Queue, req.Group = "q", "g"
	for more := true; more; more = req.FromAddress != 0 {
		res, err := r.Client.ActOnMessages(r.t.Context(), req)
		require.NoError(r.t, err)
		changed, req.FromAddress, req.ToAddress = changed+int(res.Changed), res.NextAddress, res.ToAddress
	}
	return changed
}

func TestAnActInPagesReleasesNoneOfItsMessages(t *testing.T) {
	for _, tc := range []struct {
		act  tierqv1.Act
		dead string
	}{{tierqv1.Act_ACT_REMOVE, ""}, {tierqv1.Act_ACT_BURY, ""}, {tierqv1.Act_ACT_BURY, "dead"}} {
		fleettest.Case(t, fmt.Sprint(tc), func(t *testing.T) {
			const n = 3500
			r, got := stuckKey(t, n, tc.dead), make(chan string, n+1)
			defer r.consume(func(_ context.Context, d *client.Delivery) error {
				got <- string(d.Body)
				return nil
			})()
			r.awaitWaiter()
			changed := r.act(&tierqv1.ActOnMessagesRequest{Act: tc.act, Query: &tierqv1.MessageQuery{Text: "old"}})
			require.Equal(t, n, changed)
			require.Eventually(t, func() bool { return len(got) > 0 }, patience, time.Millisecond)
			require.Equal(t, "new", <-got)
			if tc.dead == "" {
				return
			}
			var last *tierqv1.BrowseResponse
			require.Eventually(t, func() bool {
				last, _ = r.Client.Browse(t.Context(), &tierqv1.BrowseRequest{Queue: tc.dead, FromAddress: n})
				return len(last.GetMessages()) > 0
			}, patience, 10*time.Millisecond)
			require.Equal(t, fmt.Sprint("old", n-1), string(last.Messages[0].Body), "the letters die in order")
		})
	}
}

func TestAKeyStaysClosedBetweenTheCallsOfAnAct(t *testing.T) {
	fleettest.Run(t, testAKeyStaysClosedBetweenTheCallsOfAnAct)
}

func testAKeyStaysClosedBetweenTheCallsOfAnAct(t *testing.T) {
	r := stuckKey(t, 5, "")
	remove := func(address, to uint64) {
		require.Equal(t, 1, r.act(&tierqv1.ActOnMessagesRequest{
			Act: tierqv1.Act_ACT_REMOVE, Addresses: []uint64{address}, ToAddress: to, TakeHeld: true}))
	}
	remove(1, 2)
	r.publish(client.Message{Key: []byte("other"), Body: []byte("other")})
	other := r.awaitMessage()
	require.Equal(t, "other", string(other.Body))
	_, err := r.Client.Ack(t.Context(), "q", "g", other.Receipt)
	require.NoError(t, err)
	remove(2, 2)
	explained, err := r.Client.ExplainGroup(t.Context(),
		&tierqv1.ExplainGroupRequest{Queue: "q", Group: "g", Address: 3})
	require.NoError(t, err)
	require.NotEqual(t, "held", explained.Verdict)
	require.EqualValues(t, 3, r.awaitMessage().Address)

	remove(3, 5) // and the caller goes
	require.Empty(t, r.receive(1))
	r.Advance(time.Minute)
	require.EqualValues(t, 4, r.awaitMessage().Address)
}
