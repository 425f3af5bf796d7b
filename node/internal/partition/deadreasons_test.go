package partition

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// graveyard is a group on a real state. Its partition fails the test if it reads a body.
type graveyard struct {
	*queuetest.Machine
	t      testing.TB
	group  Group
	pages  int
	onPage func()
}

func newGraveyard(t testing.TB) *graveyard {
	y := &graveyard{Machine: queuetest.New(t), t: t, onPage: func() {}}
	var config queue.GroupConfig
	config.EnsureDefaults()
	y.Do(&queue.Group{Stamp: 1, Op: queue.GroupCreate, OperationID: 1, Name: "g", Config: config, FirstHome: 1})
	info, ok := y.GroupByName("g")
	require.True(t, ok)
	y.group = Group{p: &Partition{reader: y}, info: info}
	return y
}

func (y *graveyard) DeadLetters(id queue.GroupID, from queue.Address, limit int,
	withBody bool) ([]queue.DeadLetter, queue.Address, error) {
	require.False(y.t, withBody)
	y.pages++
	y.onPage()
	return y.Machine.DeadLetters(id, from, limit, withBody)
}

// bury makes a dead letter for each reason.
func (y *graveyard) bury(at queue.Stamp, attempts uint32, reasons ...string) {
	for part := range slices.Chunk(reasons, 500) {
		messages := slices.Repeat([]queue.Message{{Body: make([]byte, 256)}}, len(part))
		published := y.Do(&queue.Enqueue{Stamp: at, Publishes: []queue.Publish{{Messages: messages}}})
		x := &queue.Expire{Stamp: at, Group: y.group.info.ID, Epoch: y.group.info.Epoch}
		for i, m := range published.Publishes[0].Messages {
			x.Entries = append(x.Entries,
				queue.ExpireEntry{Kind: queue.ExpireDead, Address: m.Address, Attempts: attempts, Reason: part[i]})
		}
		y.Do(x)
	}
}

func (y *graveyard) count(limit int) DeadReasons {
	got, err := y.group.CountDeadReasons(y.t.Context(), limit)
	require.NoError(y.t, err)
	return got
}

func distinctReasons(from, n int) (reasons []string) {
	for i := range n {
		reasons = append(reasons, fmt.Sprintf("order %06d is unknown", from+i))
	}
	return reasons
}

func TestCountDeadReasons(t *testing.T) {
	y := newGraveyard(t)
	require.Zero(t, y.count(10))
	y.bury(100, 2, "timeout", "b", "")
	y.bury(200, 7, "timeout", "a")
	y.bury(300, 1, "timeout", "timeout again")
	want := DeadReasons{Counted: 7, Reasons: []DeadReason{
		{"timeout", 3, 7, 100, 300}, {"", 1, 2, 100, 100}, {"a", 1, 7, 200, 200}, {"b", 1, 2, 100, 100},
		{"timeout again", 1, 1, 300, 300},
	}}
	require.Equal(t, want, y.count(100))
	require.Equal(t, want, y.count(7), "a limit that is just reached leaves nothing out")
	require.Equal(t, DeadReasons{Counted: 1, Incomplete: true, Reasons: []DeadReason{{"timeout", 1, 2, 100, 100}}},
		y.count(1))
	require.Equal(t, DeadReasons{Incomplete: true}, y.count(0))
	require.Equal(t, DeadReasons{Incomplete: true}, y.count(-1))
}

func TestFrequentDeadReasonBehindManyRareOnes(t *testing.T) {
	y := newGraveyard(t)
	y.bury(100, 1, distinctReasons(0, 1500)...)
	y.bury(200, 3, slices.Repeat([]string{"timeout"}, 5)...)
	y.bury(300, 1, distinctReasons(1500, 2500)...)
	for limit, counted := range map[int]uint64{3000: 3000, 5000: 4005} {
		got := y.count(limit)
		require.Len(t, got.Reasons, maxTalliedReasons)
		require.Equal(t, DeadReason{"timeout", 5, 3, 200, 200}, got.Reasons[0])
		require.Equal(t, counted, got.Counted)
		require.Equal(t, counted-5-(maxTalliedReasons-1), got.Other)
		require.Equal(t, limit == 3000, got.Incomplete)
	}
}

func TestDeadReasonsWorkAsPrefixes(t *testing.T) {
	y := newGraveyard(t)
	longest := strings.Repeat("€", queue.MaxReasonBytes/3)
	y.bury(100, 1, longest, "<b>\x00\n", longest, "cut \xe2\x82", "\xff", "\ufffd")
	got := y.count(100)
	require.Len(t, got.Reasons, 3)
	require.EqualValues(t, 2, got.Other, "the reasons that are not text")
	g := Group{p: &Partition{reader: y.Machine}, info: y.group.info}
	for _, r := range got.Reasons {
		listed, _, err := g.ListDead(t.Context(), api.Dead{ReasonPrefix: r.Reason, Limit: 100})
		require.NoError(t, err)
		require.Len(t, listed, int(r.Count), "%q", r.Reason)
		for _, call := range []func(context.Context, api.Dead) (api.DeadReply, error){g.RedriveDead, g.PurgeDead} {
			reply, err := call(t.Context(), api.Dead{ReasonPrefix: r.Reason, DryRun: true})
			require.NoError(t, err)
			require.EqualValues(t, r.Count, reply.Matched, "%q", r.Reason)
		}
	}
}

func TestCountDeadReasonsEndsEarly(t *testing.T) {
	y := newGraveyard(t)
	y.bury(100, 1, slices.Repeat([]string{"timeout"}, 3*deadBatch)...)

	got, err := y.group.CountDeadReasons(nearDeadline{t.Context(), func() bool { return y.pages == 2 }}, 10_000)
	require.NoError(t, err)
	require.EqualValues(t, 2*deadBatch, got.Counted)
	require.True(t, got.Incomplete)

	ctx, cancel := context.WithCancel(t.Context())
	y.pages, y.onPage = 0, cancel
	_, err = y.group.CountDeadReasons(ctx, 10_000)
	require.True(t, code.Is(err, code.DeadlineExceeded), "%v", err)
	require.Equal(t, 1, y.pages)

	y.group.p.fence.refusal = func() *code.Error { return code.New(code.Unavailable, "withheld") }
	y.onPage = y.group.p.Withhold
	_, err = y.group.CountDeadReasons(t.Context(), 10_000)
	require.ErrorContains(t, err, "withheld")
}

func TestFirstCountStandsIfTheSecondRunsOutOfTime(t *testing.T) {
	y := newGraveyard(t)
	y.bury(100, 1, distinctReasons(0, 3*deadBatch)...)
	got, err := y.group.CountDeadReasons(nearDeadline{t.Context(), func() bool { return y.pages > 3 }}, 10_000)
	require.NoError(t, err)
	require.Equal(t, 4, y.pages)
	require.Len(t, got.Reasons, maxTalliedReasons)
	require.EqualValues(t, 3*deadBatch, got.Counted)
	require.False(t, got.Incomplete)
}

// nearDeadline has a deadline within EndMargin once near says so.
type nearDeadline struct {
	context.Context
	near func() bool
}

func (c nearDeadline) Deadline() (time.Time, bool) { return time.Now().Add(EndMargin / 2), c.near() }

func TestMergeDeadReasons(t *testing.T) {
	require.Zero(t, MergeDeadReasons())
	a := DeadReasons{Counted: 8, Other: 3, Reasons: []DeadReason{{"x", 3, 1, 50, 60}, {"y", 2, 9, 10, 20}}}
	b := DeadReasons{Counted: 2, Incomplete: true, Reasons: []DeadReason{{"y", 2, 4, 15, 70}}}
	c := DeadReasons{Counted: 150}
	for _, reason := range slices.Backward(distinctReasons(0, 150)) {
		c.Reasons = append(c.Reasons, DeadReason{reason, 1, 1, 5, 5})
	}
	want := DeadReasons{Counted: 160, Other: 3 + 52, Incomplete: true,
		Reasons: []DeadReason{{"y", 4, 9, 10, 70}, {"x", 3, 1, 50, 60}}}
	for _, reason := range distinctReasons(0, MaxDeadReasons-2) {
		want.Reasons = append(want.Reasons, DeadReason{reason, 1, 1, 5, 5})
	}
	require.Equal(t, want, MergeDeadReasons(a, b, c))
	require.Equal(t, want, MergeDeadReasons(c, b, a))
	require.Equal(t, want, MergeDeadReasons(MergeDeadReasons(b, c), a))
}

// BenchmarkCountDeadReasons counts 100,000 dead letters, and compares that with only reading their records.
func BenchmarkCountDeadReasons(b *testing.B) {
	const letters = 100_000
	for _, distinct := range []int{10, letters} {
		b.Run(fmt.Sprintf("reasons=%d", distinct), func(b *testing.B) {
			y := newGraveyard(b)
			y.bury(100, 1, slices.Repeat(distinctReasons(0, distinct), letters/distinct)...)
			var reading time.Duration
			for b.Loop() {
				require.EqualValues(b, letters, y.count(letters).Counted)
				b.StopTimer()
				begun := time.Now()
				_, _, err := y.group.scanDead(b.Context(), letters, func(*queue.DeadLetter) {})
				reading += time.Since(begun)
				require.NoError(b, err)
				b.StartTimer()
			}
			b.ReportMetric(float64(b.Elapsed())/float64(reading), "x-reading")
		})
	}
}
