package node

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/swarm"
)

// machineSource is a swarm.SourceHost without a fleet.
type machineSource struct{ *queuetest.Machine }

func (machineSource) IsSource(uint64) bool          { return true }
func (machineSource) Scrub(context.Context, uint64) {}

func (m machineSource) Listing(context.Context, uint64, uint64) (swarm.State, uint64, []byte, error) {
	return newFetchState(m.Shard().Snapshot()), uint64(m.Meta().Applied), nil, nil
}

func (m machineSource) Live(uint64) (swarm.State, error) {
	return newFetchState(m.Shard().ReadSnapshot()), nil
}

// stagedFetch is a fetch that has ended well.
type stagedFetch struct {
	host.Fetched
	stage      *store.Stage
	progress   peer.FetchProgress
	movedBytes atomic.Int64
}

// stageFrom fetches from machines, which are hosts 1, 2 and so on.
func stageFrom(t testing.TB, member *queuetest.Machine, heal bool, from ...*queuetest.Machine) *stagedFetch {
	const rate = 16 << 30
	var sources []*swarm.Source
	var hosts []uint64
	for i, m := range from {
		s := swarm.NewSource(swarm.SourceOptions{Host: machineSource{m}, Schema: fetchSchema, BytesPerSecond: rate})
		defer s.Close()
		sources, hosts = append(sources, s), append(hosts, uint64(i+1))
	}
	stage, err := member.Shard().Stage()
	require.NoError(t, err)
	out, own := &stagedFetch{stage: stage}, member.Shard().Snapshot()
	defer own.Close()
	out.Fetched, err = storeFetcher{swarm.NewFetcher(swarm.FetchOptions{
		Schema: fetchSchema, NewCensus: newCensus, BytesPerSecond: rate,
		OnFault: func(_, host uint64, _ swarm.Fault, err error) { t.Logf("host %d: %v", host, err) },
		OnReuse: func(uint64) {},
		Call: func(ctx context.Context, host uint64, request []byte, receive func([]byte) error) error {
			out.movedBytes.Add(int64(len(request)))
			return sources[host-1].Serve(ctx, request, func(part []byte) error {
				out.movedBytes.Add(int64(len(part)))
				return receive(part)
			})
		},
	})}.Fetch(t.Context(), host.FetchOrder{
		Own: own, Stage: stage, Heal: heal, Sources: func() []uint64 { return hosts },
		Room: func(uint64) error { return nil }, Progress: func(p peer.FetchProgress) { out.progress = p },
	})
	require.NoError(t, err)
	return out
}

func (f *stagedFetch) leftOut() (reasons []string) {
	for _, s := range f.progress.Sources {
		reasons = append(reasons, s.LeftOut)
	}
	return reasons
}

// place switches the member to the fetched state, which must be the state of want. It returns that state's size.
func (f *stagedFetch) place(t testing.TB, member, want *queuetest.Machine) (bytes float64) {
	require.NoError(t, member.ReloadAfter(func() error {
		if f.Whole {
			return f.stage.Adopt()
		}
		return f.stage.Merge(f.Drop)
	}))
	var sums [2]swarm.Summary
	for i, m := range []*queuetest.Machine{want, member} {
		s := m.Shard().Snapshot()
		var err error
		sums[i], _, err = swarm.Digest(s.Each)
		require.NoError(t, s.Close())
		require.NoError(t, err)
	}
	require.Equal(t, sums[0], sums[1])
	return float64(sums[0].Bytes)
}

// queueLife drives a machine with random commands.
type queueLife struct {
	*queuetest.Machine
	*rand.Rand
	t     testing.TB
	noise *rand.ChaCha8
	now   queue.Stamp
}

func newQueueLife(t testing.TB, m *queuetest.Machine, seed byte) *queueLife {
	noise := rand.NewChaCha8([32]byte{seed})
	return &queueLife{m, rand.New(noise), t, noise, 1_000_000}
}

func (l *queueLife) begin() *queueLife {
	l.Do(&queue.Retention{Stamp: l.now, FormatLevel: queue.LevelLife, Binding: true})
	create := &queue.Group{Stamp: l.now, Op: queue.GroupCreate, OperationID: 1, Name: "g", FirstHome: 1}
	create.Config.EnsureDefaults()
	require.NoError(l.t, partition.Refusal(l.Do(create)))
	return l
}

// replayOn applies the commands that another machine lacks.
func (l *queueLife) replayOn(m *queuetest.Machine) *queuetest.Machine {
	for i := m.Meta().Applied; int(i) < len(l.Log); i++ {
		_, err := m.Apply(i+1, l.Log[i])
		require.NoError(l.t, err)
	}
	return m
}

func (l *queueLife) publish(n, bodyBytes int, traits ...func(*queueLife, *queue.Message)) {
	for ; n > 0; n -= 500 {
		messages := make([]queue.Message, min(n, 500))
		for i := range messages {
			messages[i].Body = make([]byte, bodyBytes)
			_, _ = l.noise.Read(messages[i].Body)
			for _, trait := range traits {
				trait(l, &messages[i])
			}
		}
		l.now++
		l.Do(&queue.Enqueue{Stamp: l.now, Publishes: []queue.Publish{{Messages: messages}}})
	}
}

func (l *queueLife) expiring(m *queue.Message) {
	m.ExpiresAt = l.now + 100 + queue.Stamp(l.IntN(100_000))
}
func (l *queueLife) delayed(m *queue.Message) { m.VisibleAt = l.now + queue.Stamp(l.IntN(200_000)) }
func (l *queueLife) keyed(m *queue.Message)   { m.Key = fmt.Append(nil, l.IntN(10)) }
func (l *queueLife) unique(m *queue.Message)  { m.DedupID = fmt.Append(nil, l.Uint64()) }

func (l *queueLife) mixed(m *queue.Message) {
	[]func(*queue.Message){l.expiring, l.expiring, l.delayed, l.keyed, l.unique}[l.IntN(5)](m)
}

// pass lets time go by, and reclaims what has ended.
func (l *queueLife) pass(ms int) {
	l.now += queue.Stamp(ms)
	for from := queue.Address(0); ; {
		chores, err := l.Chores(l.now, from)
		require.NoError(l.t, err)
		l.Do(chores.Retention(l.now))
		if from = chores.Next; from == 0 {
			return
		}
	}
}

func (l *queueLife) step() {
	g, meta := l.Groups()[0], l.Meta()
	a := max(1, meta.Last-min(meta.Last, queue.Address(l.IntN(2000))))
	expire := func(kinds ...queue.ExpireKind) {
		for i, kind := range kinds {
			l.Do(&queue.Expire{Stamp: l.now, Group: g.ID, Epoch: g.Epoch, Entries: []queue.ExpireEntry{
				{Kind: kind, Address: a, Change: queue.Change(i), Attempts: 1, NotBefore: l.now, Reason: "failed"}}})
		}
	}
	switch l.IntN(12) {
	case 0, 1:
		acked := queue.AddressRange{First: a, Last: a + queue.Address(l.IntN(200))}
		l.Do(&queue.Ack{Stamp: l.now, Group: g.ID, Epoch: g.Epoch, Ranges: []queue.AddressRange{acked}})
	case 2:
		expire(queue.ExpireUpdate)
	case 3:
		expire(queue.ExpireDead)
	case 4:
		expire(queue.ExpireDead, queue.ExpireRedrive)
	case 5:
		l.Do(&queue.Retention{Stamp: l.now, Park: []queue.Address{a}})
	case 6:
		l.Do(&queue.Retention{Stamp: l.now, OperationID: l.Uint64(), PurgeTo: min(a, meta.Line+150)})
	case 7, 8:
		l.pass(l.IntN(20_000))
	default:
		l.publish(l.IntN(500), l.IntN(300), (*queueLife).mixed)
	}
}

// restore imports another machine's state in chunks, and calls between after each command.
func (l *queueLife) restore(saved *queuetest.Machine, between func()) {
	s := saved.Shard().Snapshot()
	defer s.Close()
	last := queue.Import{ID: 1}
	do := func(c queue.Retention) {
		c.Stamp = l.now
		require.NoError(l.t, partition.Refusal(l.Do(&c)))
		between()
	}
	require.NoError(l.t, s.Each(func(key, value []byte) error {
		if queue.IsOwnRecord(key) {
			last.Meta = bytes.Clone(value)
			return nil
		}
		if len(last.Pairs) > 64<<10 {
			do(queue.Retention{Import: &queue.Import{ID: 1, Chunk: last.Chunk, Pairs: last.Pairs}})
			last.Chunk, last.Pairs = last.Chunk+1, nil
		}
		last.Pairs = queue.AppendPair(last.Pairs, key, value)
		last.Keys, last.Bytes = last.Keys+1, last.Bytes+uint64(len(key)+len(value))
		return nil
	}))
	do(queue.Retention{Import: &last})
	do(queue.Retention{Recover: &queue.Recovery{}})
}
