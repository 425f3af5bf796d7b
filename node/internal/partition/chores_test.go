package partition

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
)

// slowRaft commits in 50 ms of synctest's clock, as a host under load does.
type slowRaft struct{ fakeRaft }

func (slowRaft) Stamp() queue.Stamp { return queue.Stamp(time.Now().UnixMilli()) }

func (r slowRaft) Propose(_ context.Context, cmd []byte) (queue.Result, error) {
	<-time.After(50 * time.Millisecond)
	return r.m.Raw(cmd), nil
}

func (r slowRaft) ProposeAsync(cmd []byte, _ time.Duration, done func(queue.Result, int, error)) {
	done(r.m.Raw(cmd), 2, nil)
}

// house is a housekeeper and its shard with one group.
type house struct {
	*housekeeper
	m *queuetest.Machine
}

func inHouse(t *testing.T, level uint32, o queue.QueueOptions, test func(t *testing.T, h house)) {
	faketime.Test(t, func(t *testing.T) {
		h := house{keeperOf(newFakeFleet()), queuetest.New(t)}
		h.reader, h.raft, h.log, h.pace = h.m, slowRaft{fakeRaft{m: h.m}}, zap.NewNop(), NewPace()
		h.asleep = func(uint64) bool { return false }
		h.metrics, h.tick = NewMetrics(prometheus.NewRegistry(), nil, nil, nil), housekeepTick
		o.EnsureDefaults()
		h.do(&queue.Retention{Stamp: h.raft.Stamp(), Options: &o, FormatLevel: level, Binding: true})
		create := &queue.Group{Stamp: h.raft.Stamp(), Op: queue.GroupCreate, OperationID: 1, Name: "g", FirstHome: 1}
		create.Config.EnsureDefaults()
		h.do(create)
		test(t, h)
	})
}

func (h house) do(c queue.Command) {
	h.m.Do(c)
	h.moved.Store(true)
}

func (h house) send(n int, m queue.Message) {
	for part := range slices.Chunk(slices.Repeat([]queue.Message{m}, n), max(1, 10_000/(1+len(m.Body)/100))) {
		h.do(&queue.Enqueue{Stamp: h.raft.Stamp(), Publishes: []queue.Publish{{Messages: part}}})
	}
}

func (h house) ack(first, last queue.Address) {
	for ; first <= last; first += queue.MaxHousekeeping {
		h.do(&queue.Ack{Stamp: h.raft.Stamp(), Group: 1, Epoch: 1,
			Ranges: []queue.AddressRange{{First: first, Last: min(last, first+queue.MaxHousekeeping-1)}}})
	}
}

// keepFor runs the housekeeper's chores, and returns how many messages are left.
func (h house) keepFor(t *testing.T, d time.Duration) int {
	for end := time.Now().Add(d); time.Now().Before(end); {
		h.chores(t.Context())
		<-time.After(h.pause(time.Now()))
	}
	return int(h.m.Meta().Counters.Messages)
}

func TestExpiryKeepsPace(t *testing.T) {
	if testing.Short() {
		t.Skip("-short stores no backlog")
	}
	for _, level := range []uint32{queue.LevelDispatch, queue.LevelCollect} {
		inHouse(t, level, queue.QueueOptions{TTLMs: 1000}, func(t *testing.T, h house) {
			h.send(60_000, queue.Message{})
			require.Zero(t, h.keepFor(t, 3*time.Second))
			h.send(32, queue.Message{Body: make([]byte, 1<<20)})
			require.Zero(t, h.keepFor(t, 3*time.Second))
		})
	}
}

func TestLineKeepsPaceWithLargeMessages(t *testing.T) {
	inHouse(t, queue.LevelCollect, queue.QueueOptions{}, func(t *testing.T, h house) {
		h.send(41, queue.Message{Body: make([]byte, 1<<20)})
		h.ack(1, 40)
		require.Equal(t, 1, h.keepFor(t, choreEvery))
	})
}

// TestFinishedMessagesGoWithinFiveSeconds is the manual's number. The second ack comes at the worst moment.
func TestFinishedMessagesGoWithinFiveSeconds(t *testing.T) {
	inHouse(t, queue.LevelCollect, queue.QueueOptions{}, func(t *testing.T, h house) {
		h.send(40_000, queue.Message{})
		h.ack(2, 2)
		require.Equal(t, 40_000, h.keepFor(t, housekeepTick), "the line may yet come")
		h.ack(3, 40_000)
		require.Equal(t, 1, h.keepFor(t, 5*time.Second))
		written := len(h.m.Log)
		h.keepFor(t, time.Hour)
		require.Len(t, h.m.Log, written, "an idle shard writes nothing")
	})
}

func TestParkingKeepsPaceAtAnOldLevel(t *testing.T) {
	inHouse(t, queue.LevelDispatch, queue.QueueOptions{MaxMessages: 12_000}, func(t *testing.T, h house) {
		h.send(12_000, queue.Message{})
		h.ack(5001, 12_000)
		require.Equal(t, 5000, h.keepFor(t, 2*time.Second))
	})
}

func TestPaceBoundsTheShareOfAllShards(t *testing.T) {
	p, now := NewPace(), time.Now()
	var pause time.Duration
	for range 100 {
		pause = p.afterRemoving(now, 25*time.Millisecond)
	}
	require.Equal(t, 4*time.Second, pause, "2.5 s of work at half a core, of which a second's share was saved up")
	for range 100 {
		pause = p.afterReading(now, 25*time.Millisecond)
	}
	require.Equal(t, choreEvery, pause)
	require.Zero(t, p.afterReading(now.Add(2*time.Second), time.Millisecond), "no debt is left")
}

// The line follows many bytes closely, and few bytes at the usual pace.
func TestLineMovesOftenBehindManyBytes(t *testing.T) {
	for _, size := range []int{1 << 10, 1 << 20} {
		inHouse(t, queue.LevelKeep, queue.QueueOptions{}, func(t *testing.T, h house) {
			moves, line := 0, queue.Address(0)
			for end := time.Now().Add(2 * time.Second); time.Now().Before(end); <-time.After(20 * time.Millisecond) {
				h.send(1, queue.Message{Body: make([]byte, size)})
				h.ack(h.m.Meta().Last, h.m.Meta().Last)
				if h.chores(t.Context()); h.m.Meta().Line > line {
					moves, line = moves+1, h.m.Meta().Line
				}
			}
			if size == 1<<10 {
				require.Equal(t, 4, moves)
			} else {
				require.GreaterOrEqual(t, moves, 8)
			}
		})
	}
}
