package check

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAnEarlierHomeMayOnlyBeLate(t *testing.T) {
	var h Homes
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	newest, err := h.Delivered(2, at(0), at(5))
	require.NoError(t, err)
	require.True(t, newest)
	newest, err = h.Delivered(1, at(4), at(9))
	require.NoError(t, err)
	require.False(t, newest)
	_, err = h.Delivered(1, at(6), at(9))
	require.ErrorContains(t, err, "epoch 1 has started a delivery at least 1s after")
}

func TestOrder(t *testing.T) {
	var o Order
	require.NoError(t, o.Stored(3, 30, "a"))
	require.NoError(t, o.Stored(1, 10, "a"))
	require.NoError(t, o.Stored(2, 20, "b"))
	require.ErrorContains(t, o.Stored(4, 25, "a"), "message 4 has address 25")
	require.NoError(t, o.Delivered(2, 20, "b"))
	require.ErrorContains(t, o.Delivered(3, 30, "a"), "before message 1 is finished")
	o.Finishing(1)
	require.NoError(t, o.Delivered(3, 30, "a"))
}

func TestATermHasOneLeaderAndAReplicaOneVote(t *testing.T) {
	var c Raft
	for i, want := range []bool{true, false} {
		first, err := c.Leads(Replica{7, 1}, 3)
		require.NoError(t, err)
		require.Equal(t, want, first, i)
	}
	_, err := c.Leads(Replica{7, 2}, 3)
	require.ErrorContains(t, err, "both lead")
	require.NoError(t, c.Promised(Replica{7, 1}, Saved{Term: 3, Vote: 1}))
	require.ErrorContains(t, c.Promised(Replica{7, 1}, Saved{Term: 3, Vote: 2}), "votes for 1 and 2")
	require.NoError(t, c.Promised(Replica{7, 1}, Saved{Term: 4, Vote: 2}))
}

func TestALogKeepsItsPromises(t *testing.T) {
	var c Raft
	r := Replica{7, 1}
	require.NoError(t, c.Promised(r, Saved{Term: 3, Vote: 2}))
	require.NoError(t, c.Promised(r, Saved{Term: 3, LastIndex: 9}))
	for saved, kept := range map[Saved]bool{
		{3, 2, 9}: true, {3, 2, 10}: true, {4, 0, 5}: true, {3, 0, 9}: false, {3, 2, 8}: false, {2, 2, 9}: false,
	} {
		require.Equal(t, kept, c.Recovered(r, saved) == nil, saved)
	}
}

func TestCopiesCountEachDiskOnce(t *testing.T) {
	var c Copies
	mark := []byte("abcdefghijklMNOPQRSTUVWX")
	for promised, kept := range map[int]bool{2: true, 3: false} {
		b := c.Sending(mark)
		c.Synced("h1", mark)
		c.Synced("h1", mark)
		c.Synced("h2", mark[5:])
		c.Synced("h3", mark[5:20])
		require.Equal(t, kept, c.Answered(b, promised) == nil)
	}
	require.Empty(t, c.open)
}

func TestAWaitMayEndEarlyByTheOffsetsOfItsOwnTime(t *testing.T) {
	var c Clocks
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	require.Zero(t, c.Spread(at(0)))
	c.Set("h1", time.Minute, at(1))
	c.Set("h2", -time.Second, at(2))
	c.Set("h1", 0, at(3))
	require.Equal(t, time.Minute+time.Second, c.Spread(at(0)))
	require.Equal(t, time.Second, c.Spread(at(4)))
	c.Set("h2", 0, at(5))
	require.Zero(t, c.Spread(at(6)))
}

func TestASettingHasItsLastConfirmedValueOrAnUnsureOne(t *testing.T) {
	var s Setting[int]
	require.NoError(t, s.Check(7))
	s.Confirmed(1)
	s.Unsure(2)
	s.Confirmed(3)
	require.NoError(t, s.Check(2))
	require.NoError(t, s.Check(3))
	require.ErrorContains(t, s.Check(1), "has made it 3")
}

func TestAStopBindsOnlyDeliveriesThatSurelyBeginInIt(t *testing.T) {
	var s Stops
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	stop := &Stop{From: at(5)}
	s.Add(stop)
	require.NoError(t, s.Delivered(at(4), at(9)))
	require.ErrorContains(t, s.Delivered(at(6), at(9)), "at least 1s after")
	stop.Until = at(8)
	require.NoError(t, s.Delivered(at(6), at(9)))
	require.Error(t, s.Delivered(at(6), at(7)))
}
