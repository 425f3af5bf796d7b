package flow

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/test/testseed"
)

const (
	testShard, leaderID, followerID, witnessID = 7, 1, 2, 3
	testTerm, testWindow                       = 1000, 64
)

var bodies = make([]byte, 1<<20)

// world is a leader that offers as the engine does, a Sender, and a follower. The test moves the messages.
type world struct {
	*testing.T
	*lane
	log                      []raftpb.Entry // by index
	cut, commit, match, next uint64         // of the leader
	has                      uint64         // the follower's last index
	wire, answers            []raftpb.Message
	sentBytes, rejections    int
}

// newWorld begins with committed entries of many terms, none of which the follower has.
func newWorld(t *testing.T, entries, bodyBytes int) *world {
	w := &world{T: t, log: make([]raftpb.Entry, 1)}
	w.lane = &lane{s: NewSender(Options{
		Log: w, IsFull: func(_, id uint64) bool { return id != witnessID }, WindowPieces: testWindow, FarBehind: 10,
	})}
	for i := range uint64(entries) {
		w.append(1+i/7, bodyBytes)
	}
	w.commit, w.next = w.last(), w.last()+1
	return w
}

func (w *world) last() uint64 { return uint64(len(w.log) - 1) }

func (w *world) append(term uint64, bodyBytes int) {
	w.log = append(w.log, raftpb.Entry{Index: w.last() + 1, Term: term, Cmd: bodies[:bodyBytes]})
}

func (w *world) Term(_, _, index uint64) (uint64, error) {
	require.LessOrEqual(w, index, w.commit, "only committed entries are read")
	return w.log[index].Term, nil
}

func (w *world) Entries(_, _, first, last, _ uint64) ([]raftpb.Entry, error) {
	require.LessOrEqual(w, last, w.commit, "only committed entries are read")
	if first <= w.cut {
		return nil, errors.New("the log is cut")
	}
	return firstPiece(w.log[first : last+1]), nil
}

// replicate makes the engine's next message.
func (w *world) replicate() raftpb.Message {
	m := raftpb.Message{
		Type: raftpb.Replicate, ShardID: testShard, From: leaderID, To: followerID, Term: testTerm, Commit: w.commit,
		LogIndex: w.next - 1, LogTerm: w.log[w.next-1].Term, Entries: w.log[w.next:min(w.next+8, w.last()+1)],
	}
	// The engine reads all but its newest committed entries from the log, which leaves their bodies out.
	m.Entries = slices.Clone(m.Entries)
	for i := range m.Entries {
		if m.Entries[i].Index+2 <= w.commit {
			Omit(&m.Entries[i])
		}
	}
	w.next += uint64(len(m.Entries))
	return m
}

func (w *world) offer(ms ...raftpb.Message) {
	_, err := w.sort(raftpb.MessageBatch{Requests: ms})
	require.NoError(w, err)
}

// send puts what the lane has on the wire, and checks every message against the leader's log.
func (w *world) send() {
	for batch := w.take(nil); len(batch.Requests) > 0; batch = w.take(nil) {
		for _, m := range batch.Requests {
			require.Equal(w, w.log[m.LogIndex].Term, m.LogTerm)
			require.LessOrEqual(w, m.Commit, w.commit)
			for i, e := range m.Entries {
				want := w.log[int(m.LogIndex)+1+i]
				require.True(w, e.Index == want.Index && e.Term == want.Term && len(e.Cmd) == len(want.Cmd))
			}
			w.wire, w.sentBytes = append(w.wire, m), w.sentBytes+sizeOf(m.Entries)
		}
	}
}

func answer(kind raftpb.MessageType) raftpb.Message {
	return raftpb.Message{Type: kind, ShardID: testShard, From: followerID, To: leaderID, Term: testTerm}
}

func (w *world) deliver(m raftpb.Message) {
	a := answer(raftpb.ReplicateResp)
	if a.LogIndex, a.Reject = m.LogIndex, m.LogIndex > w.has; !a.Reject {
		a.LogIndex += uint64(len(m.Entries))
		w.has = max(w.has, a.LogIndex)
	}
	w.answers = append(w.answers, a)
}

func (w *world) hear(a raftpb.Message) {
	switch {
	case !w.s.Received(&a):
	case !a.Reject:
		w.match, w.next = max(w.match, a.LogIndex), max(w.next, a.LogIndex+1)
	case a.LogIndex > w.match:
		w.next = w.match + 1
		w.rejections++
	}
}

// heartbeats plays round trips without loss.
func (w *world) heartbeats(n int) {
	for range n {
		w.offer(w.replicate())
		for w.send(); len(w.wire) > 0; {
			w.deliver(pop(&w.wire))
		}
		for len(w.answers) > 0 {
			w.hear(pop(&w.answers))
		}
	}
}

func TestWindowBoundsWhatIsUnacknowledged(t *testing.T) {
	w := newWorld(t, 100, 1<<20)
	w.heartbeats(2)
	for range 100 {
		w.next = w.match + 1 // the engine repeats itself while it has no answer
		w.offer(w.replicate())
		w.send()
	}
	require.Equal(t, sizeOf(w.log[1:9]), w.sentBytes)
	w.heartbeats(15)
	require.Equal(t, w.last(), w.match)
	require.Equal(t, sizeOf(w.log[1:]), w.sentBytes, "every entry is sent once")
}

func TestPlaceholdersNeverReachAnUnknownReplica(t *testing.T) {
	w := newWorld(t, 10, 100)
	w.next = 1
	m := w.replicate()
	m.To = witnessID // The engine has not made metadata of the entries, so the replica is no witness.
	w.offer(m)
	require.Empty(t, w.urgent)

	m.Entries = []raftpb.Entry{{Type: raftpb.MetadataEntry, Index: 1, Term: 1}}
	w.offer(m)
	require.Len(t, w.urgent, 1)
}

func TestLostPieceCostsOneWindow(t *testing.T) {
	w := newWorld(t, 100, 1<<20)
	w.heartbeats(3)
	w.send()
	pop(&w.wire)
	before := w.rejections
	w.heartbeats(20)
	require.Equal(t, w.last(), w.match)
	require.Equal(t, sizeOf(w.log[1:])+sizeOf(w.log[1:9]), w.sentBytes)
	require.Equal(t, before, w.rejections, "the engine does not read the backlog again")
}

func TestCutLogIsLeftToTheEngine(t *testing.T) {
	w := newWorld(t, 100, 1<<20)
	w.heartbeats(3)
	w.cut, w.rejections = 50, 0
	w.heartbeats(2)
	require.Equal(t, 1, w.rejections)
}

func TestRateLimitPausesOnlyItsFollower(t *testing.T) {
	for _, relieved := range []uint64{0, BacklogBytes, math.MaxUint64 - 47} {
		w := newWorld(t, 10, 100)
		w.heartbeats(2)
		report := answer(raftpb.RateLimit)
		report.Hint = 100 << 20
		require.False(t, w.s.Received(&report))
		w.heartbeats(5)
		require.Zero(t, w.sentBytes)
		report.Hint = relieved
		require.False(t, w.s.Received(&report))
		w.heartbeats(1)
		require.Equal(t, w.last(), w.match)
	}
}

func TestNewTermForgetsTheMatch(t *testing.T) {
	w := newWorld(t, 100, 1<<20)
	w.heartbeats(3)
	m := w.replicate()
	m.Term++
	w.offer(m, w.replicate())
	w.hear(answer(raftpb.ReplicateResp))
	m.Entries = nil
	require.Equal(t, []raftpb.Message{m}, w.take(nil).Requests)
}

func TestOnlyBodiesTakeTheSecondConnection(t *testing.T) {
	w := newWorld(t, 0, 0)
	urgent := []raftpb.Message{{Type: raftpb.Heartbeat}, {Type: raftpb.Replicate, To: witnessID}}
	proposals := []raftpb.Message{{Type: raftpb.Propose, ShardID: 1}, {Type: raftpb.Propose, ShardID: 2}}
	w.offer(proposals[0], urgent[0], proposals[1], urgent[1])
	require.Equal(t, urgent, w.urgent)
	require.Equal(t, proposals, w.take(nil).Requests)
}

func TestCatchingUpEnds(t *testing.T) {
	for name, then := range map[string]func(*world){
		"caught up": func(w *world) { w.heartbeats(20) },
		"silent":    func(*world) { <-time.After(catchUpMemory) },
		"stalled": func(w *world) {
			for range (stallLimit + catchUpMemory) / time.Second {
				<-time.After(time.Second)
				w.hear(answer(raftpb.HeartbeatResp))
			}
		},
	} {
		faketime.Test(t, func(t *testing.T) {
			w := newWorld(t, 100, 1<<20)
			w.heartbeats(3)
			require.True(t, w.s.CatchingUp(testShard))
			then(w)
			require.False(t, w.s.CatchingUp(testShard), name)
		})
	}
}

// TestFollowerCatchesUpAfterAnyLoss loses and reorders offers, pieces and answers, and then heals the network.
func TestFollowerCatchesUpAfterAnyLoss(t *testing.T) {
	r := rand.New(rand.NewPCG(testseed.Or(t, 1), 0))
	carry := func(queue *[]raftpb.Message, to func(raftpb.Message)) {
		for q := *queue; len(q) > 0 && r.IntN(4) > 0; q = *queue {
			if i := r.IntN(10 * len(q)); i < len(q) {
				q[0], q[i] = q[i], q[0]
			}
			if m := pop(queue); r.IntN(10) > 0 {
				to(m)
			}
		}
	}
	for range 300 {
		w := newWorld(t, r.IntN(50), 1<<r.IntN(21))
		var offers []raftpb.Message
		for range r.IntN(200) {
			if r.IntN(2) == 0 {
				w.append(testTerm, 1<<r.IntN(21))
			}
			if r.IntN(10) == 0 {
				w.commit += r.Uint64N(w.last() - w.commit + 1)
			}
			offers = append(offers, w.replicate())
			carry(&offers, func(m raftpb.Message) { w.offer(m) })
			w.send()
			carry(&w.wire, w.deliver)
			carry(&w.answers, w.hear)
		}
		w.heartbeats(40)
		require.Equal(t, w.last(), w.match)
	}
}
