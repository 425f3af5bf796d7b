package node

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

// referringFleet is a fleet on 2 + 1 whose bodies stay in the Raft log for an hour, unless something else moves them.
type referringFleet struct {
	*faultFleet
	bodies [][]byte // by address, from 1
	random *rand.ChaCha8
}

func withReferences(t *testing.T, name string, config func(*Config), test func(*referringFleet)) {
	fleettest.Case(t, name, func(t *testing.T) {
		l := layoutOf{full: 2, witnesses: 1, config: config, adjust: func(c *host.Config) { c.SpillAfter = time.Hour }}
		f := &referringFleet{faultFleet: openFaultFleet(t, l, 4*time.Hour), random: rand.NewChaCha8([32]byte{})}
		f.eventually("both hosts write references", func() bool {
			f.add(1, 1000)
			return f.refers(f.nodes[0]) && f.refers(f.nodes[1])
		})
		test(f)
	})
}

func (f *referringFleet) add(n, bytes int) {
	for range n {
		body := make([]byte, bytes)
		_, _ = f.random.Read(body)
		f.bodies = append(f.bodies, body)
		f.publishTo("q", 0, queue.Seq(len(f.bodies)), queue.Message{Body: body})
	}
}

func (f *referringFleet) refers(n *Node) bool {
	_, refers := f.keysOn(n).References()
	return refers
}

// awaitWholeValues waits until a host's store has all bodies of a shard.
func (f *faultFleet) awaitWholeValues(n *Node, shard uint64) {
	f.eventually("the bodies are in the store", func() bool {
		keys, open := auditHost{n}.stored(shard)
		if !open {
			return false
		}
		_, refers := keys.References()
		return !refers
	})
}

func (f *referringFleet) retained(n *Node) float64 { return f.gauge(n, "tierq_wal_retained_bytes", "") }

func (f *referringFleet) requireBodies(n *Node) {
	f.eventually("the replica has applied all", func() bool { return int(f.stateOn(n).Meta().Last) == len(f.bodies) })
	for i, want := range f.bodies {
		got, _, err := f.stateOn(n).Message(queue.Address(i + 1))
		require.NoError(f, err)
		require.Equal(f, want, got.Body, "message %d on host %d", i+1, n.id)
	}
}

// publishOn returns a host's answer to a publish on a stream.
func (f *referringFleet) publishOn(n *Node) *tierqv1.PublishStreamResponse {
	at := &partitionFleet{T: f.T, d: &Dev{Nodes: []*Node{n}}}
	stream := tierqv1connect.NewStreamServiceClient(at.rawHTTP2("Tierq-Tenant", testTenant)).PublishStream(f.ctx)
	defer func() { _, _ = stream.CloseRequest(), stream.CloseResponse() }()
	require.NoError(f, stream.Send(&tierqv1.PublishRequest{Queue: "q", Messages: []*tierqv1.OutMessage{{}}}))
	answer, err := stream.Receive()
	require.NoError(f, err)
	return answer
}

func TestBodiesLeaveTheLog(t *testing.T) {
	awaitSpill := func(f *referringFleet, n *Node) {
		f.eventually("the log retains nothing", func() bool { return f.retained(n) == 0 })
	}

	withReferences(t, "if references are turned off", func(*Config) {}, func(f *referringFleet) {
		f.add(20, 100<<10)
		f.requireBodies(f.nodes[0])
		require.Greater(f, f.retained(f.nodes[0]), 2e6)
		f.stop(0)
		f.configs[0].NoBodyReferences = true
		f.start(0)
		f.add(1, 1000)
		f.awaitWholeValues(f.nodes[0], f.shard)
		f.keysOn(f.nodes[0]).Sync()
		awaitSpill(f, f.nodes[0])
		f.requireBodies(f.nodes[0])
		require.True(f, f.refers(f.nodes[1]))
		require.False(f, f.publishOn(f.nodes[0]).BodiesInLog)
		require.True(f, f.publishOn(f.nodes[1]).BodiesInLog)
	})

	cools := func(c *Config) { c.Cold.Above, c.Cold.After, c.CatchUp.LogEntries = 1, 3*time.Second, 16 }
	withReferences(t, "if the partition goes cold", cools, func(f *referringFleet) {
		f.add(40, 10<<10)
		for _, n := range f.full() {
			awaitSpill(f, n)
		}
		f.add(1, 10)
		f.requireBodies(f.nodes[0])
	})

	withReferences(t, "if the queue is deleted", func(*Config) {}, func(f *referringFleet) {
		require.NoError(f, f.clientOf(testTenant).DeleteQueue(f.ctx, "q"))
		for _, n := range f.full() {
			awaitSpill(f, n)
		}
	})
}

func TestBodiesThatGetNoReference(t *testing.T) {
	const bound = 8 << 20
	bounded := func(c *Config) { c.MaxLogBytes = bound }
	withReferences(t, "beyond a fifth of max_log_bytes", bounded, func(f *referringFleet) {
		for range 100 {
			f.add(1, 200<<10)
			require.LessOrEqual(f, f.retained(f.nodes[0]), float64(bound/5))
		}
		require.Greater(f, f.retained(f.nodes[0]), float64(bound/8))
		f.eventually("the log is within its bound", func() bool {
			return f.gauge(f.nodes[0], "tierq_wal_live_bytes", "") <= bound
		})
		f.requireBodies(f.nodes[0])
	})

	withReferences(t, "while the other full host is down", func(*Config) {}, func(f *referringFleet) {
		f.stop(1)
		f.eventually("a body goes into the store", func() bool {
			before := f.stateOn(f.nodes[0]).Meta().Applied
			f.add(1, 1000)
			entries, _ := f.keysOn(f.nodes[0]).References()
			return entries.Last <= uint64(before)
		})
		before := f.retained(f.nodes[0])
		f.add(5, 100<<10)
		require.Equal(f, before, f.retained(f.nodes[0]))
	})

	fleettest.Case(t, "on a single server", func(t *testing.T) {
		single := layoutOf{full: 1, config: func(c *Config) { c.Single = true }}
		f := &referringFleet{faultFleet: openFaultFleet(t, single, time.Minute), random: rand.NewChaCha8([32]byte{})}
		began := time.Now()
		f.eventually("two seconds of publishes, in which a fleet would begin to write references", func() bool {
			f.add(1, 1000)
			require.False(f, f.refers(f.nodes[0]))
			return time.Since(began) > 2*time.Second
		})
	})
}

func TestForcedRecoveryReadsBodiesFromADamagedLog(t *testing.T) {
	withReferences(t, "one record, and then the whole log", func(*Config) {}, func(f *referringFleet) {
		f.add(10, 100<<10)
		f.requireBodies(f.nodes[0])
		all, data := len(f.bodies), f.configs[0].Data
		f.stop(0)
		log, damaged := filepath.Join(data, "wal"), filepath.Join(data, "wal.damaged")
		require.NoError(f, os.Rename(log, damaged))
		segments, err := filepath.Glob(filepath.Join(damaged, "*.seg"))
		require.NoError(f, err)
		for _, name := range segments {
			b, err := os.ReadFile(name)
			require.NoError(f, err)
			if at := bytes.Index(b, f.bodies[all-5][:64]); at >= 0 {
				b[at] ^= 1
				require.NoError(f, os.WriteFile(name, b, 0o600))
			}
		}
		butOne, warnings, err := f.salvage()
		require.NoError(f, err)
		require.Regexp(f, `^the recovery leaves out 1 of the messages`, warnings)

		require.NoError(f, os.Rename(damaged, filepath.Join(f.TempDir(), "gone")))
		withoutLog, warnings, err := f.salvage()
		require.NoError(f, err)
		require.Contains(f, warnings, "the recovery leaves out")

		f.start(0)
		require.EqualValues(f, all-1, f.restored(butOne, "q", "a").Messages)
		require.Less(f, f.restored(withoutLog, "q", "b").Messages, uint64(all-10))
	})
}
