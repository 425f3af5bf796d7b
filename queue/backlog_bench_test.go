//go:build unix

package queue_test

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
	"github.com/tierq/tierq/queue/store"
)

// cpuTime is the CPU time of the process, with that of flushes, compactions and the collector.
func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// backlog is shards with one group each, in a store on disk.
type backlog struct {
	*testing.B
	store  *store.Store
	shards []*queuetest.Machine
	group  queue.GroupID
	noise  []byte
	cmd    []byte
}

func newBacklog(b *testing.B, shards int) *backlog {
	st, err := store.Open(b.TempDir(), store.Options{})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, st.Close()) })
	l := &backlog{B: b, store: st, noise: make([]byte, 1<<20)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(l.noise)
	for id := range uint64(shards) {
		m := queuetest.Open(b, st, id+1)
		l.shards, l.group = append(l.shards, m), create(b, m, "g", queue.Start{})
	}
	return l
}

func (l *backlog) apply(m *queuetest.Machine, c queue.Command) {
	var err error
	if l.cmd, err = queue.EncodeCommand(l.cmd[:0], c); err == nil {
		_, err = m.Apply(m.Meta().Applied+1, l.cmd)
	}
	if err != nil {
		l.Fatal(err)
	}
}

// fill publishes n random bodies, in commands of batch messages that go to the shards in turn.
func (l *backlog) fill(n, batch, size int) {
	messages := make([]queue.Message, batch)
	for i := 0; i*batch < n; i++ {
		m := l.shards[i%len(l.shards)]
		low := queue.Seq(m.Meta().Last + 1)
		for j := range messages {
			at := (i*batch + j) * size % len(l.noise)
			messages[j] = queue.Message{Seq: low + queue.Seq(j), Body: l.noise[at : at+size]}
		}
		l.apply(m, &queue.Enqueue{Stamp: t0, Publishes: []queue.Publish{
			{Producer: queue.Producer{Kind: queue.ProducerClient, ID: 1}, Low: low, Messages: messages}}})
	}
	l.store.Sync()
}

// drain lists, reads and acks all messages of a shard as a home does, and moves the line behind them.
func (l *backlog) drain(m *queuetest.Machine) {
	for from, pages := queue.Address(1), 1; from != 0; pages++ {
		page, next, err := m.Undelayed(l.group, from, 256)
		require.NoError(l, err)
		messages := m.Messages()
		for i := range page {
			if _, ok, err := messages.Message(page[i].Address); !ok {
				l.Fatal(page[i].Address, err)
			}
		}
		messages.Close()
		last := page[len(page)-1].Address
		l.apply(m, &queue.Ack{Stamp: t0, Group: l.group, Epoch: 1, Ranges: []queue.AddressRange{{First: from, Last: last}}})
		if from = next; pages%100 == 0 {
			l.apply(m, &queue.Retention{Stamp: t0, ReclaimLine: last})
		}
	}
}

// BenchmarkBacklog fills a store and drains it. Give it enough messages for many flushes: -benchtime 1000000x.
// "rewritten" is the bytes that compactions wrote during the fill for each byte that flushes wrote.
func BenchmarkBacklog(b *testing.B) {
	for _, c := range []struct{ shards, batch, size int }{{1, 400, 256}, {1, 400, 1024}, {48, 16, 1024}} {
		b.Run(fmt.Sprintf("shards=%d/bytes=%d", c.shards, c.size), func(b *testing.B) {
			l := newBacklog(b, c.shards)
			b.ReportAllocs()
			began := cpuTime(b)
			l.fill(max(b.N, c.shards*c.batch), c.batch, c.size)
			filled, total := cpuTime(b), l.store.Metrics().Total()
			for _, m := range l.shards {
				l.drain(m)
			}
			b.ReportMetric(float64(filled-began)/float64(b.N), "fill-cpu-ns/op")
			b.ReportMetric(float64(cpuTime(b)-filled)/float64(b.N), "drain-cpu-ns/op")
			b.ReportMetric(float64(total.TableBytesCompacted)/float64(total.TableBytesFlushed), "rewritten")
		})
	}
}

// BenchmarkSmallCommands applies an Enqueue of single messages from some of 1,000 producers, and the Ack of those.
func BenchmarkSmallCommands(b *testing.B) {
	for _, n := range []int{1, 10} {
		b.Run(fmt.Sprintf("messages=%d", n), func(b *testing.B) {
			l := newBacklog(b, 1)
			m, c := l.shards[0], &queue.Enqueue{Stamp: t0, Publishes: make([]queue.Publish, n)}
			var enqueue, ack time.Duration
			b.ReportAllocs()
			for done := 0; done < b.N; done += 1000 {
				began := cpuTime(b)
				for at := done * n; at < (done+1000)*n; at += n {
					for j := range c.Publishes {
						p, seq := &c.Publishes[j], queue.Seq((at+j)/1000+1)
						p.Producer, p.Low = queue.Producer{Kind: queue.ProducerClient, ID: uint64((at+j)*617%1000 + 1)}, seq
						p.Messages = append(p.Messages[:0], queue.Message{Seq: seq, Body: l.noise[(at+j)%4096*256:][:256]})
					}
					l.apply(m, c)
				}
				published := cpuTime(b)
				for at := done * n; at < (done+1000)*n; at += n {
					l.apply(m, &queue.Ack{Stamp: t0, Group: l.group, Epoch: 1,
						Ranges: []queue.AddressRange{{First: queue.Address(at + 1), Last: queue.Address(at + n)}}})
				}
				enqueue, ack = enqueue+published-began, ack+cpuTime(b)-published
			}
			b.ReportMetric(float64(enqueue)/float64(b.N), "enqueue-cpu-ns/op")
			b.ReportMetric(float64(ack)/float64(b.N), "ack-cpu-ns/op")
		})
	}
}
