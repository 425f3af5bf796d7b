package flow

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// shard is a leader with full followers, which answer after their delay. Time moves in steps of a millisecond.
type shard struct {
	*world
	needed int
	peers  []*remote
}

type remote struct {
	*lane
	id                 uint64
	delay              time.Duration
	frozen             bool
	has, match, commit uint64
	messages           int
	answerAt           []time.Time
	answers            []uint64
}

func newShard(t *testing.T, delays ...time.Duration) *shard {
	s := &shard{world: newWorld(t, 0, 0), needed: (len(delays) + 1) / 2}
	s.s.opts.IsFull = func(_, _ uint64) bool { return true }
	s.s.opts.Needed, s.s.opts.Heartbeat = func(uint64) int { return s.needed }, 100*time.Millisecond
	for i, d := range delays {
		s.peers = append(s.peers, &remote{lane: &lane{s: s.s}, id: uint64(2 + i), delay: d})
	}
	s.broadcast()
	s.pass(slices.Max(delays))
	for range 30 { // The Sender learns the delays, and that the shard is busy.
		s.publish(1)
	}
	return s
}

func (s *shard) broadcast() {
	m := s.replicate()
	for _, p := range s.peers {
		m.To = p.id
		_, err := p.sort(raftpb.MessageBatch{Requests: []raftpb.Message{m}})
		require.NoError(s, err)
	}
	s.carry()
}

func (s *shard) carry() {
	for _, p := range s.peers {
		for _, m := range p.take(nil).Requests {
			require.LessOrEqual(s, m.LogIndex, p.has, "no gap")
			p.has, p.commit = max(p.has, m.LogIndex+uint64(len(m.Entries))), m.Commit
			p.messages++
			p.answerAt, p.answers = append(p.answerAt, time.Now().Add(p.delay)), append(p.answers, p.has)
		}
	}
}

func (s *shard) pass(d time.Duration) {
	for range d / time.Millisecond {
		<-time.After(time.Millisecond)
		synctest.Wait()
		var matches []uint64
		for _, p := range s.peers {
			for !p.frozen && len(p.answers) > 0 && !p.answerAt[0].After(time.Now()) {
				pop(&p.answerAt)
				a := answer(raftpb.ReplicateResp)
				a.From, a.LogIndex = p.id, pop(&p.answers)
				p.match = a.LogIndex
				s.s.Received(&a)
			}
			matches = append(matches, p.match)
		}
		slices.Sort(matches)
		if commit := matches[len(matches)/2]; commit > s.commit {
			s.commit = commit
			s.broadcast()
		}
		s.carry()
	}
}

// publish returns how long the entry took to its commit.
func (s *shard) publish(bodyBytes int) time.Duration {
	began := time.Now()
	s.append(testTerm, bodyBytes)
	for s.broadcast(); s.commit < s.last(); {
		s.pass(time.Millisecond)
	}
	return time.Since(began)
}

// messagesFor returns what each follower gets for 100 publishes, each of which must take so long.
func (s *shard) messagesFor(bodyBytes int, each time.Duration) (got []int) {
	for _, p := range s.peers {
		p.messages = 0
	}
	for range 100 {
		require.Equal(s, each, s.publish(bodyBytes))
	}
	for _, p := range s.peers {
		got = append(got, p.messages)
	}
	return got
}

const ms = time.Millisecond

func TestSparesGetEntriesGathered(t *testing.T) {
	for name, c := range map[string]struct {
		delays []time.Duration
		commit time.Duration
		prompt []bool
	}{
		"equal followers":  {[]time.Duration{ms, ms}, ms, []bool{true, false}},
		"the quicker one":  {[]time.Duration{2 * ms, ms}, ms, []bool{false, true}},
		"slow disks":       {[]time.Duration{6 * ms, 5 * ms}, 5 * ms, []bool{false, true}},
		"two among five":   {[]time.Duration{3 * ms, ms, 4 * ms, 2 * ms}, 2 * ms, []bool{false, true, false, true}},
		"one far follower": {[]time.Duration{80 * ms, ms}, ms, []bool{false, true}},
	} {
		faketime.Test(t, func(t *testing.T) {
			s := newShard(t, c.delays...)
			for range 300 {
				s.publish(256)
			}
			for i, got := range s.messagesFor(256, c.commit) {
				if c.prompt[i] {
					require.InDelta(t, 100, got, 1+float64(100*c.commit/noticeLinger), name)
				} else {
					require.InDelta(t, float64(100*c.commit/gatherFor), got, 3, name)
				}
			}
			s.pass(gatherFor + noticeLinger)
			for _, p := range s.peers {
				require.Equal(t, []uint64{s.last(), s.last()}, []uint64{p.has, p.commit}, name)
			}
		})
	}
}

func TestHesitationReleasesTheSpare(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newShard(t, ms, 2*ms)
		s.peers[0].frozen = true
		require.LessOrEqual(t, s.publish(1), leastPatience+2*ms)
		s.messagesFor(1, 2*ms)

		s.peers[0].frozen = false
		for range 500 {
			s.publish(1)
		}
		require.Less(t, s.messagesFor(1, ms)[1], 10, "the quicker follower is trusted again")
	})
}

func TestWhoGetsEntriesAtOnce(t *testing.T) {
	for name, publish := range map[string]func(*shard){
		"a large entry":          func(s *shard) { s.publish(gatherBytes) },
		"the first after a lull": func(s *shard) { s.pass(busyWithin); s.publish(1) },
		"a shard in a move":      func(s *shard) { s.needed = 0; s.publish(1) },
		"a home": func(s *shard) {
			s.publish(1)
			read := answer(raftpb.ReadIndex)
			read.From = s.peers[1].id
			s.s.Received(&read)
			s.carry()
			require.Equal(s, s.last(), s.peers[1].has, "a read releases what was gathered")
			s.publish(1)
		},
	} {
		faketime.Test(t, func(t *testing.T) {
			s := newShard(t, ms, 3*ms)
			publish(s)
			for _, p := range s.peers {
				require.Equal(t, s.last(), p.has, name)
			}
		})
	}
}

func TestRemovedFollowerDoesNotCount(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newShard(t, ms, 2*ms, 2*ms)
		s.pass(busyWithin)
		s.peers, s.needed = s.peers[1:], 1
		s.publish(1)
		s.messagesFor(1, 2*ms)
	})
}

func TestBusyFollowerGetsOnlyHeartbeatsOfReads(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newShard(t, ms, ms)
		p := s.peers[0]
		passes := func(hint uint64) bool {
			beat := raftpb.Message{Type: raftpb.Heartbeat, ShardID: testShard, To: p.id, Term: testTerm, Hint: hint}
			_, err := p.sort(raftpb.MessageBatch{Requests: []raftpb.Message{beat}})
			require.NoError(t, err)
			return len(p.urgent) == 1
		}
		require.False(t, passes(0))
		require.True(t, passes(7))
		s.pass(s.s.opts.Heartbeat / 2)
		require.True(t, passes(0))
	})
}

// counted is a connection that counts the bytes of entries.
type counted struct {
	raftio.IConnection
	bytes int
}

func (c *counted) SendMessageBatch(b raftpb.MessageBatch) error {
	for i := range b.Requests {
		c.bytes += sizeOf(b.Requests[i].Entries)
	}
	return nil
}

// The caller also sends the heartbeats, so it must never wait for a slow link.
func TestCallerWritesOnlyWhatFindsRoom(t *testing.T) {
	w := newWorld(t, 0, 0)
	w.heartbeats(1)
	conn := &counted{}
	w.data = conn
	offer := func() {
		w.append(testTerm, 1000)
		require.NoError(t, w.SendMessageBatch(raftpb.MessageBatch{Requests: []raftpb.Message{w.replicate()}}))
	}
	for range 50 {
		offer()
	}
	require.InDelta(t, roomBytes*3/4, conn.bytes, roomBytes/4)

	w.has = w.last()
	w.heartbeats(2)
	conn.bytes = 0
	offer()
	require.Positive(t, conn.bytes, "the follower has answered")
}
