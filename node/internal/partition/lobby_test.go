package partition

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/home"
)

func TestLobbyKeepsNewsUntilItIsRead(t *testing.T) {
	var l Lobby
	l.Tell(2)
	a, b, other := l.Enter(2, ""), l.Enter(2, ""), l.Enter(3, "")
	require.Empty(t, a.News)
	l.Tell(2, 2, 4)
	require.Equal(t, []int{1, 1, 0}, []int{len(a.News), len(b.News), len(other.News)})
	require.ElementsMatch(t, []uint64{2, 3}, l.Shards())

	<-a.News
	l.Leave(a)
	l.Tell(2)
	require.Empty(t, a.News)
	l.Leave(b)
	l.Leave(other)
	require.Empty(t, l.shards)
}

func TestLobbyCountsOnlyThoseThatWait(t *testing.T) {
	var l Lobby
	l.Enter(2, "looks")
	require.Empty(t, l.Presences(2))
	for _, consumer := range []string{"a", "a", "b"} {
		require.True(t, l.Wait(l.Enter(2, consumer), 1))
	}
	require.True(t, l.Wait(l.Enter(2, "c"), 5))
	got := l.Presences(2)
	require.Len(t, got, 2)
	require.EqualValues(t, 3, got[1].Waiters)
	require.ElementsMatch(t, []string{"a", "b"}, got[1].Consumers)
	require.Equal(t, []string{"c"}, got[5].Consumers)
	require.Empty(t, l.Presences(3))
}

func TestLobbyIsBoundedByPartition(t *testing.T) {
	var l Lobby
	for range home.DefaultMaxWaiters {
		require.True(t, l.Wait(l.Enter(2, ""), 1))
	}
	require.False(t, l.Wait(l.Enter(2, ""), 1))
	require.True(t, l.Wait(l.Enter(3, ""), 1))
}

func TestLobbyKeepsAVigilUntilNews(t *testing.T) {
	var l Lobby
	now, v := time.Now(), Vigil{Group: queue.GroupInfo{ID: 1, Name: "g"}, For: 10 * time.Second}
	g := l.Enter(7, "")
	l.Keep(g, v, now)
	require.Equal(t, 6*time.Second, l.Kept(7, "g", now.Add(4*time.Second)).For)
	require.Nil(t, l.Kept(7, "g", now.Add(v.For)), "a message is due")
	require.Nil(t, l.Kept(7, "other", now))

	l.Tell(7)
	require.Nil(t, l.Kept(7, "g", now))
	l.Keep(g, v, now)
	require.Nil(t, l.Kept(7, "g", now), "the news may be later than the look")

	<-g.News
	v.For = 0
	l.Keep(g, v, now)
	require.Zero(t, l.Kept(7, "g", now.Add(keepVigil/2)).For)
	l.Keep(l.Enter(8, ""), v, now.Add(keepVigil))
	require.Len(t, l.kept, 1, "old vigils are freed")
}

func TestLobbyKeepsAVigilAtHomeOverReports(t *testing.T) {
	var l Lobby
	now, g := time.Now(), l.Enter(7, "")
	l.Keep(g, Vigil{Group: queue.GroupInfo{ID: 1, Name: "here"}, atHome: true}, now)
	l.Keep(g, Vigil{Group: queue.GroupInfo{ID: 2, Name: "away"}}, now)
	l.TellOfOthers([]uint64{7, 8})
	require.Len(t, g.News, 1, "the replica may be behind")
	require.NotNil(t, l.Kept(7, "here", now))
	require.Nil(t, l.Kept(7, "away", now), "the home may be back")
	l.Tell(7)
	require.Empty(t, l.kept)
}

func TestLobbyForgetsHomes(t *testing.T) {
	var l Lobby
	now := time.Now()
	l.KeepHome(1, "g", 2, now)
	l.KeepHome(1, "g", 3, now)
	l.KeepHome(2, "g", 2, now)
	require.EqualValues(t, 3, l.KeptHome(1, "g", now))
	require.Zero(t, l.KeptHome(1, "other", now))
	l.Tell(1)
	require.Zero(t, l.KeptHome(1, "g", now), "the partition has run since")
	require.Zero(t, l.KeptHome(2, "g", now.Add(keepVigil)))
	l.KeepHome(3, "g", 2, now.Add(keepVigil))
	require.Len(t, l.homes, 1)
}
