package partition

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/coalesce"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// leadingRaft leads a shard with so many full replicas in sync.
type leadingRaft struct {
	fakeRaft
	inSync int
}

func (r *leadingRaft) InSync() int                     { return r.inSync }
func (r *leadingRaft) AwaitInSync(context.Context) int { return r.inSync }
func (r *leadingRaft) LowSpace() uint64                { return 0 }
func (r *leadingRaft) LowMemory() uint64               { return 0 }
func (r *leadingRaft) Lags(Replica) bool               { return false }

type strictState struct{ State }

func (strictState) Meta() queue.Meta {
	o := queue.QueueOptions{Durability: queue.DurabilityStrict, MaxBodyBytes: 10}
	return queue.Meta{FormatLevel: queue.MaxFormatLevel(), Options: o}
}

type viewedFleet struct{ *fakeFleet }

func (viewedFleet) Changed() <-chan struct{} { return nil }

func strictPartition(log *fakeLog) (*Partition, *leadingRaft) {
	r := &leadingRaft{fakeRaft{leader: 1}, 2}
	p := &Partition{
		shard: 4, host: 1, self: 1, fleet: viewedFleet{newFakeFleet()}, raft: r, reader: strictState{},
		level: newQuorumLevel(), boot: func() time.Duration { return 0 }, batcher: newTestBatcher(log),
		metrics: NewMetrics(prometheus.NewRegistry(), nil, nil, nil), log: zap.NewNop(),
	}
	p.configured.Store(true)
	return p, r
}

// G1 is the same on both paths: a strict queue confirms nothing that only one disk holds.
func TestBothPathsConfirmAlike(t *testing.T) {
	stored := queue.Result{Code: code.OK, Index: 7, Publishes: []queue.PublishResult{
		{Code: code.OK, Messages: []queue.MessageResult{{Code: code.OK, Address: 1}}},
	}}
	paths := map[string]func(*Partition, chan<- error){
		"waiting": func(p *Partition, outcome chan<- error) {
			go func() { _, err := p.Publish(t.Context(), api.Publish{Publish: publishOf("m")}); outcome <- err }()
		},
		"by callback": func(p *Partition, outcome chan<- error) {
			require.True(t, p.Begin(t.Context(), &api.Publish{Publish: publishOf("m")}, time.Now().Add(time.Hour),
				func(_ api.PublishReply, err error) { outcome <- err }))
		},
	}
	for name, publish := range paths {
		for _, c := range []struct {
			copies   int
			withheld bool
		}{{2, false}, {1, false}, {2, true}} {
			log, outcome := newFakeLog(), make(chan error, 1)
			p, _ := strictPartition(log)
			publish(p, outcome)
			proposal := log.wait(1)
			if c.withheld {
				p.Withhold()
			}
			proposal.done(stored, c.copies, nil)
			if err := <-outcome; c.copies == 2 && !c.withheld {
				require.NoError(t, err, name)
			} else {
				require.Equal(t, code.EffectMaybe, code.Of(err).Effect, "%s %+v", name, c)
			}
		}
	}
}

func TestBeginLeavesWaitsAndRefusalsToPublish(t *testing.T) {
	for name, spoil := range map[string]func(*Partition, *leadingRaft, *api.Publish){
		"no leader":      func(_ *Partition, r *leadingRaft, _ *api.Publish) { r.leader = 0 },
		"another leader": func(_ *Partition, r *leadingRaft, _ *api.Publish) { r.leader = 2 },
		"one copy":       func(_ *Partition, r *leadingRaft, _ *api.Publish) { r.inSync = 1 },
		"no options yet": func(p *Partition, _ *leadingRaft, _ *api.Publish) { p.configured.Store(false) },
		"closed":         func(p *Partition, _ *leadingRaft, _ *api.Publish) { p.batcher.Close() },
		"too large":      func(_ *Partition, _ *leadingRaft, r *api.Publish) { r.Publish = publishOf("eleven bytes") },
	} {
		log, request := newFakeLog(), &api.Publish{Publish: publishOf("m")}
		p, r := strictPartition(log)
		spoil(p, r, request)
		require.False(t, p.Begin(t.Context(), request, time.Now().Add(time.Hour), nil), name)
		require.Empty(t, log.proposals, name)
	}
}

func TestLapsedPublishIsNotProposed(t *testing.T) {
	log, outcomes := newFakeLog(), map[string]error{}
	b := newTestBatcher(log)
	add := func(stream context.Context, left time.Duration, body string) {
		require.NoError(t, b.add(&pendingPublish{
			publish: publishOf(body), stream: stream, deadline: time.Now().Add(left),
			done: func(out publishOutcome) { outcomes[body] = out.err },
		}))
	}
	ended, end := context.WithCancel(t.Context())
	add(ended, time.Hour, "in flight")
	add(ended, time.Hour, "stream ended")
	add(t.Context(), -time.Second, "late")
	add(t.Context(), time.Hour, "kept")
	end()
	log.wait(1).answer(1)
	require.Len(t, log.wait(2).cmd.Publishes, 1)
	log.wait(2).answer(2)
	require.Len(t, outcomes, 4)
	require.NoError(t, outcomes["in flight"])
	require.NoError(t, outcomes["kept"])
	require.Equal(t, code.EffectNone, code.Of(outcomes["stream ended"]).Effect)
	require.Equal(t, code.EffectNone, code.Of(outcomes["late"]).Effect)
}

// beating returns the beat of a host that is short of CPU, for the next 150 ms.
func beating() *coalesce.Beat {
	used := coalesce.Times{Cores: 1}
	b := coalesce.New(func() coalesce.Times { used.Process++; used.Elapsed++; return used })
	for b.Period() < 20*time.Millisecond {
		for producer := range uint64(1000) {
			b.Saw(producer)
		}
		<-time.After(10 * time.Millisecond)
	}
	return b
}

func TestOnlyACrowdWaitsForTheBeat(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		log, host := newFakeLog(), beating()
		b := newTestBatcher(log)
		b.follow(host)
		publish := func(producer uint64, bytes int) {
			p := queue.Publish{Producer: queue.Producer{Kind: queue.ProducerClient, ID: producer}, Low: 1,
				Messages: []queue.Message{{Seq: 1, Body: make([]byte, bytes)}}}
			require.NoError(t, b.add(&pendingPublish{publish: p, done: func(publishOutcome) {}}))
		}
		proposed := func(want int, why string) {
			t.Helper()
			synctest.Wait()
			log.mu.Lock()
			defer log.mu.Unlock()
			require.Len(t, log.proposals, want, why)
		}
		for n := 1; n <= 3; n++ {
			publish(1, 1)
			proposed(n, "a lone producer does not wait, however busy the host is")
			log.wait(n).answer(1)
		}
		publish(2, 1)
		publish(3, 1)
		proposed(3, "a crowd waits")
		<-time.After(host.Until())
		proposed(4, "until the beat")
		require.Len(t, log.wait(4).cmd.Publishes, 2)
		log.wait(4).answer(1)

		publish(4, 1)
		publish(5, fillBytes)
		proposed(5, "a full batch does not wait")
		log.wait(5).answer(1)
		<-time.After(crowdGap)
		publish(6, 1)
		proposed(6, "a publish to a quiet partition does not wait")
	})
}
