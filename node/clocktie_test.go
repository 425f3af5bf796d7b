package node

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
)

// A host starts with a wrong clock while the witness is down, and leads a log. No message ends, neither during the
// dispute nor once the clock is mended.
func TestWrongClockInATieEndsNothing(t *testing.T) {
	for name, c := range map[string]struct {
		off  time.Duration
		both bool // The other host restarts too, so no host has a confirmed time.
	}{
		"ahead":              {off: 8 * time.Hour},
		"ahead, both start":  {off: 8 * time.Hour, both: true},
		"behind, both start": {off: -8 * time.Hour, both: true},
	} {
		fleettest.Case(t, name, func(t *testing.T) {
			var off, passed atomic.Int64
			f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1, config: func(c *Config) {
				first := c.Host == 1
				c.SetWallClock(func() time.Time {
					if first {
						return time.Now().Add(time.Duration(passed.Load() + off.Load()))
					}
					return time.Now().Add(time.Duration(passed.Load()))
				})
			}}, 2*time.Minute)
			options := queue.QueueOptions{Mode: queue.ModeLog, RetainMs: 2 * queue.Hour, TTLMs: 2 * queue.Hour}
			shard := f.createQueue("log", options).Partitions[0].Shard
			var want uint64
			if c.off > 0 {
				want++
				f.publishTo("log", 0, queue.Seq(want), queue.Message{})
			}
			f.eventually("the newest level", func() bool {
				_, p, err := f.nodes[0].member.PartitionOf(f.ctx, "log", nil)
				return err == nil && p.State().Meta().FormatLevel >= queue.LevelKeep
			})
			f.stop(2)
			f.stop(0)
			if c.both {
				f.stop(1)
				passed.Store(int64(max(-c.off, 0))) // The shard's own clock is then no help.
				f.start(1)
			}
			off.Store(int64(c.off))
			f.start(0)
			wrong := f.nodes[0]
			f.eventually("the dispute", func() bool { return wrong.raft.Clock().Reading().Disputed })

			// keepsAll publishes at the first host, which then does the chores that are due.
			keepsAll := func() {
				want++
				f.atSomeHost("a publish at the first host", func(ctx context.Context, n *Node) error {
					_, p, err := wrong.member.PartitionOf(ctx, "log", nil)
					if err != nil {
						return err
					}
					if err := p.MustLead(); err != nil {
						_ = n.MoveLeader(ctx, shard, wrong.id)
						return err
					}
					_, err = p.Publish(ctx, api.Publish{Publish: queue.Publish{
						Producer: queue.Producer{Kind: queue.ProducerClient, ID: 77},
						Messages: []queue.Message{{Seq: queue.Seq(want)}},
					}})
					if err == nil {
						err = p.FollowClock()
					}
					if err == nil {
						require.Equal(t, want, p.State().Meta().Counters.Messages)
						require.Zero(t, p.ClockAheadMs())
					}
					return err
				})
			}
			keepsAll()
			off.Store(0)
			f.eventually("the agreement", func() bool { return !wrong.raft.Clock().Reading().Disputed })
			keepsAll()
		})
	}
}

// A queue was used under a clock that was two hours ahead.
func TestDueTimesFollowTheWallWhileAShardIsAhead(t *testing.T) {
	fleettest.Run(t, testDueTimesFollowTheWallWhileAShardIsAhead)
}

func testDueTimesFollowTheWallWhileAShardIsAhead(t *testing.T) {
	var ahead atomic.Int64
	ahead.Store(int64(2 * time.Hour))
	f := openFaultFleet(t, layoutOf{full: 2, witnesses: 1, config: func(c *Config) {
		c.SetWallClock(func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) })
	}}, 2*time.Minute)
	f.createGroup("q")
	f.close()
	ahead.Store(0)
	for i := range f.configs {
		f.start(i)
	}

	f.send("q", 1, queue.Message{VisibleAt: stampIn(time.Hour)})
	due := stampIn(2 * time.Second)
	f.send("q", 2, queue.Message{VisibleAt: due})
	require.Equal(t, "message 2", f.take("q"))
	require.GreaterOrEqual(t, stampIn(0), due)
	q, err := f.clientOf(testTenant).DescribeQueue(f.ctx, "q")
	require.NoError(t, err)
	require.InDelta(t, 2*queue.Hour, q.Partitions[0].ClockAheadMs, 120_000)
}
