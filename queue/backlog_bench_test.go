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

// read lists a page of messages and reads them, as a home does. It returns the last address.
func (l *backlog) read(m *queuetest.Machine, from queue.Address, limit int) queue.Address {
	page, _, err := m.Undelayed(l.group, from, limit)
	if len(page) == 0 {
		l.Fatal(from, err)
	}
	messages := m.Messages()
	defer messages.Close()
	for i := range page {
		if _, ok, err := messages.Message(page[i].Address); !ok {
			l.Fatal(page[i].Address, err)
		}
	}
	return page[len(page)-1].Address
}

func (l *backlog) ack(m *queuetest.Machine, first, last queue.Address) {
	ranges := []queue.AddressRange{{First: first, Last: last}}
	l.apply(m, &queue.Ack{Stamp: t0, Group: l.group, Epoch: 1, Ranges: ranges})
}

// drain reads and acks all messages of a shard, and moves the line behind them.
func (l *backlog) drain(m *queuetest.Machine) {
	for from, pages := queue.Address(1), 1; from <= m.Meta().Last; pages++ {
		last := l.read(m, from, 256)
		l.ack(m, from, last)
		if from = last + 1; pages%100 == 0 {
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

// publishSingles applies an Enqueue in which each of some producers, out of 1,000, adds one message.
func (l *backlog) publishSingles(m *queuetest.Machine, publishes []queue.Publish) {
	for i := range publishes {
		p, n := &publishes[i], int(m.Meta().Last)+i
		p.Producer, p.Low = queue.Producer{Kind: queue.ProducerClient, ID: uint64(n*617%1000 + 1)}, queue.Seq(n/1000+1)
		p.Messages = append(p.Messages[:0], queue.Message{Seq: p.Low, Body: l.noise[n%4096*256:][:256]})
	}
	l.apply(m, &queue.Enqueue{Stamp: t0, Publishes: publishes})
}

// BenchmarkSmallCommands publishes, reads and acks a few single messages at a time. An op is one command or read.
func BenchmarkSmallCommands(b *testing.B) {
	const round = 500 // ops between two looks at the CPU time
	for _, n := range []int{1, 10, 100} {
		b.Run(fmt.Sprintf("messages=%d", n), func(b *testing.B) {
			l := newBacklog(b, 1)
			m, publishes := l.shards[0], make([]queue.Publish, n)
			steps := map[string]func(from queue.Address){
				"enqueue": func(queue.Address) { l.publishSingles(m, publishes) },
				"read":    func(from queue.Address) { l.read(m, from, n) },
				"ack":     func(from queue.Address) { l.ack(m, from, from+queue.Address(n)-1) },
			}
			took := map[string]time.Duration{}
			b.ReportAllocs()
			for done := 0; done < b.N; done += round {
				for _, name := range []string{"enqueue", "read", "ack"} {
					began := cpuTime(b)
					for op := done; op < min(done+round, b.N); op++ {
						steps[name](queue.Address(op*n + 1))
					}
					took[name] += cpuTime(b) - began
				}
			}
			for name, d := range took {
				b.ReportMetric(float64(d)/float64(b.N), name+"-cpu-ns/op")
			}
		})
	}
}
