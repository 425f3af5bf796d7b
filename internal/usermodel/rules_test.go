package usermodel

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

func minute(n int64) span { return between(time.Unix(60*n, 0), time.Unix(60*n, 0)) }

// example returns a queue with key order, one group, and two messages of one key. The first message is due at minute 10
// and lives for 5 minutes.
func example() (b *books, g *group, first, second *message) {
	first = &message{address: 1, key: "k", published: minute(0), due: minute(10), delayed: true, life: 5 * time.Minute}
	second = &message{address: 2, key: "k", published: minute(0), due: minute(0)}
	g = &group{config: &pb.GroupConfig{}}
	options := &pb.QueueOptions{Ordering: pb.Ordering_ORDERING_KEY, DedupMs: ms(time.Hour)}
	b = &books{options: options, messages: []*message{first, second}, groups: []*group{g}, last: 2}
	b.start(g, &pb.Start{}, minute(0))
	return b, g, first, second
}

func TestOnlyARuleEndsAMessage(t *testing.T) {
	log := &pb.QueueOptions{Mode: pb.QueueMode_QUEUE_MODE_LOG, RetainMs: ms(30 * time.Minute)}
	for name, c := range map[string]struct {
		debt    *debt
		options *pb.QueueOptions
		noGroup bool
		at      int64
		want    rule
	}{
		"alive":                  {debt: &debt{}, at: 14},
		"expired":                {debt: &debt{}, at: 15, want: byLife},
		"before the first group": {noGroup: true, at: 14},
		"finished":               {at: 14, want: byFinish},
		"finished in a log":      {options: log, at: 14},
		"leased":                 {debt: &debt{recorded: true, leaseEnd: minute(30)}, at: 29},
		"redriven":               {debt: &debt{redriven: new(minute(50))}, options: log, at: 54},
		"dead":                   {debt: &debt{dead: true}, options: log, at: 39},
		"dead and old":           {debt: &debt{dead: true}, options: log, at: 40, want: byAge},
	} {
		b, g, m, _ := example()
		g.debts[m] = c.debt
		if c.options != nil {
			b.options = c.options
		}
		if c.noGroup {
			b.groups = nil
		}
		b.noteEnds(minute(c.at))
		require.Equal(t, c.want, m.endedBy, name)
	}
}

func TestMissingMessageIsLost(t *testing.T) {
	b, _, _, _ := example()
	s := &story{books: *b, link: link{clock: func() time.Time { return minute(20).from }}}
	s.err = s.compareStored(nil)
	require.ErrorContains(t, s.err, "lost: #2")
	require.Equal(t, Counts{Ended: map[string]int{"ttl": 1}, Lost: 1, met: map[pair]bool{}}, s.counts())
}

func TestExpiredHeadFreesItsKey(t *testing.T) {
	b, g, first, second := example()
	require.Equal(t, "it is not due", b.objection(g, first, minute(9)))
	require.Same(t, first, b.owed(g, minute(11)))
	g.debts[first].retry = minute(600)
	require.Equal(t, "#1 has its key", b.objection(g, second, minute(14)))
	require.Empty(t, b.objection(g, second, minute(15)), "the life may be over")
	require.Nil(t, b.owed(g, minute(15)), "the life may not be over")
	require.Same(t, second, b.owed(g, minute(16)))
}

func TestDedupIDOfAPurgedMessage(t *testing.T) {
	for _, got := range []bool{false, true} {
		b, _, _, m := example()
		m.handedOut, m.got = got, got
		m.remove(byPurge, minute(1))
		known, free := b.dedup(m, minute(2))
		require.Equal(t, got, known)
		require.Equal(t, !got, free)
	}
}

func TestFinishedMessageExcusesNoDrop(t *testing.T) {
	b, g, first, second := example()
	b.options.MaxMessages, b.options.Overflow = 1, pb.Overflow_OVERFLOW_DROP_OLDEST
	second.body, b.quota = strings.Repeat("x", 1000), 1000
	require.True(t, b.overfull(first.address, 0, minute(1)))
	require.True(t, b.mayBeOverQuota(minute(1)))
	delete(g.debts, second)
	b.noteDrops(minute(1))
	require.Empty(t, first.endedBy)
	require.False(t, b.mayBeOverQuota(minute(1)))
}

func TestSkippedMessageIsKeptForTheSetUp(t *testing.T) {
	b, g, _, second := example()
	b.start(g, &pb.Start{At: "latest"}, minute(1))
	b.keepSkipped(g, minute(1))
	require.Empty(t, b.unwanted(second, minute(5)))
	require.Equal(t, byFinish, b.unwanted(second, minute(6)))
}

func TestAFilterIsNoExcuse(t *testing.T) {
	b, g, _, second := example()
	g.choice = choices[0]
	b.start(g, &pb.Start{}, minute(1))
	require.Empty(t, b.unwanted(second, minute(24*60)))
	require.Equal(t, byUnmatchedAge, b.unwanted(second, minute(24*60+1)))
	b.options.MaxMessages = 1
	require.False(t, b.overfull(0, 1, minute(1)), "unmatched messages excuse no refusal")
}

func TestALeavingGroupEndsNoProtection(t *testing.T) {
	b, filtered, delayed, _ := example()
	filtered.choice, delayed.life = choices[0], 0
	visitor := &group{config: &pb.GroupConfig{}}
	b.start(filtered, &pb.Start{}, minute(1))
	b.groups = append(b.groups, visitor)
	b.start(visitor, &pb.Start{}, minute(1))
	b.start(visitor, &pb.Start{At: "latest"}, minute(2))
	require.Equal(t, tally{asRemoved: 2}, b.tallyOf(visitor, false, minute(2)))
	require.Empty(t, b.unwanted(delayed, minute(24*60+9)), "the time counts from the due time")
	require.Equal(t, byUnmatchedAge, b.unwanted(delayed, minute(24*60+10)))
}

func TestAPurgeCountsForALetterOnlyWhileItsGroupHasIt(t *testing.T) {
	b, g, moved, moving := example()
	g.passOn(moved)
	g.passOn(moving)
	g.noteExported([]*pb.DeadLetter{{Address: moving.address}})
	for _, m := range b.messages {
		m.remove(byPurge, minute(1))
	}
	g.noteExported(nil)
	require.Equal(t, tally{asDead: 1, asDead | asRemoved: 1}, b.tallyOf(g, false, minute(1)))
}

func TestARemovalFreesTheDedupID(t *testing.T) {
	b, g, _, m := example()
	b.options.Mode = pb.QueueMode_QUEUE_MODE_LOG
	other := &group{config: &pb.GroupConfig{}}
	b.groups = append(b.groups, other)
	b.start(other, &pb.Start{}, minute(0))
	for _, from := range []*group{g, other} {
		from.end(m, asRemoved)
		known, free := b.dedup(m, minute(1))
		require.Equal(t, []bool{from == g, from == other}, []bool{known, free})
	}
}

func TestEachEndMustBeCountedUnderItsName(t *testing.T) {
	books := tally{asAcked: 2, asDropped: 1, asExpired | asUnfinished: 1, asSkipped | uncounted: 1}
	for want, ends := range map[string]*pb.GroupEnds{
		"do not add up":         {Stored: 5, Acked: 2, Dropped: 1, Expired: 1},
		"count as acked":        {Stored: 4, Acked: 3, Dropped: 1},
		"count as expired, not": {Stored: 4, Acked: 2, Expired: 2},
		"count as removed":      {Stored: 5, Acked: 2, Dropped: 1, Expired: 1, Removed: 1},
		"expired or unfinished": {Stored: 3, Acked: 2, Dropped: 1},
	} {
		require.ErrorContains(t, books.judge(ends), want)
	}
	require.NoError(t, books.judge(&pb.GroupEnds{Stored: 4, Acked: 2, Dropped: 1, Expired: 1}))
	require.NoError(t, books.judge(&pb.GroupEnds{Stored: 5, Acked: 2, Dropped: 1, Unfinished: 1, Skipped: 1}))
}

func TestACommandBindsFromItsAnswerOn(t *testing.T) {
	purge, all := interval{10, 20}, &team{}
	for name, c := range map[string]struct {
		stored, received, acked interval
		want                    terms
		fault                   string
	}{
		"purged":                 {stored: interval{1, 2}, want: asRemoved},
		"acked before":           {interval{1, 2}, interval{3, 4}, interval{5, 6}, asAcked, ""},
		"acked meanwhile":        {interval{1, 2}, interval{3, 4}, interval{11, 12}, asAcked | asRemoved, ""},
		"a receive in transit":   {interval{1, 2}, interval{19, 21}, interval{22, 23}, asRemoved, ""},
		"a later receive":        {interval{1, 2}, interval{21, 22}, interval{23, 24}, 0, "not binding"},
		"published meanwhile":    {interval{11, 12}, interval{21, 22}, interval{23, 24}, asAcked | asRemoved, ""},
		"published later, gone":  {stored: interval{21, 22}, fault: "lost"},
		"received after its ack": {interval{21, 22}, interval{25, 26}, interval{23, 24}, 0, "it is acked"},
	} {
		e := &entry{stored: c.stored}
		if c.acked != (interval{}) {
			e.received, e.acked = map[*team][]interval{all: {c.received}}, map[*team]interval{all: c.acked}
		}
		r := &racer{effects: []effect{func(_ *team, e *entry, x *expectation) { x.removeUpTo(e, purge, "purged") }}}
		got, err := r.expectationOf(all, e).judge(all, e)
		if require.Equal(t, c.want, got, name); c.fault != "" {
			require.ErrorContains(t, err, c.fault, name)
		}
	}
}

func TestOnlyAPublishExcusesADrop(t *testing.T) {
	b, _, first, _ := example()
	b.options.MaxMessages, b.options.Overflow = 1, pb.Overflow_OVERFLOW_DROP_OLDEST
	b.noteEnds(minute(1))
	require.Empty(t, first.endedBy)
	b.noteDrops(minute(1))
	require.Equal(t, byOverflow, first.endedBy)
}
