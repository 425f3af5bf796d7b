//go:build unix

package queue_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
)

// BenchmarkRemovers publishes 20,000 messages in each second of the shard's clock, and removes them in one way. It
// prints the CPU time of a message's removal, also as a multiple of its publish. Use -benchtime 400000x.
func BenchmarkRemovers(b *testing.B) {
	const batch = 1000
	finish := func(l *backlog, m *queuetest.Machine, first, last queue.Address) { l.ack(m, first, last) }
	for _, c := range []struct {
		name    string
		message func(m *queue.Message, n int, now queue.Stamp)
		finish  func(l *backlog, m *queuetest.Machine, first, last queue.Address)
	}{
		{name: "line", finish: finish},
		{name: "stragglers", finish: func(l *backlog, m *queuetest.Machine, first, last queue.Address) {
			l.ack(m, first+1, last)
		}},
		{name: "ttl", message: func(m *queue.Message, _ int, now queue.Stamp) { m.ExpiresAt = now + 2000 }},
		{name: "delays", message: func(m *queue.Message, _ int, now queue.Stamp) {
			m.VisibleAt, m.ExpiresAt = now+1000, now+2000
		}},
		{name: "dedup", finish: finish, message: func(m *queue.Message, n int, _ queue.Stamp) {
			m.DedupID = fmt.Append(nil, n)
		}},
		{name: "letters", finish: (*backlog).export},
	} {
		b.Run(c.name, func(b *testing.B) {
			l, now := newBacklog(b, 1), t0
			m, o := l.shards[0], queue.QueueOptions{DedupMs: 2000}
			o.EnsureDefaults()
			l.apply(m, &queue.Retention{Stamp: now, Options: &o, FormatLevel: queue.MaxFormatLevel(), Binding: true})
			var adding, removing time.Duration
			for n := 0; n < b.N; n, now = n+batch, now+50 {
				messages := make([]queue.Message, batch)
				for i := range messages {
					if messages[i].Body = l.noise[(n+i)%4096*256:][:256]; c.message != nil {
						c.message(&messages[i], n+i, now)
					}
				}
				began := cpuTime(b)
				l.apply(m, &queue.Enqueue{Stamp: now, Publishes: []queue.Publish{{Messages: messages}}})
				added := cpuTime(b)
				if c.finish != nil {
					c.finish(l, m, queue.Address(n+1), queue.Address(n+batch))
				}
				if now%500 == t0%500 {
					l.keepHouse(m, now)
				}
				adding, removing = adding+added-began, removing+cpuTime(b)-added
			}
			b.ReportMetric(float64(removing)/float64(b.N), "remove-cpu-ns/op")
			b.ReportMetric(float64(removing)/float64(adding), "of-publish")
		})
	}
}

func (l *backlog) keepHouse(m *queuetest.Machine, now queue.Stamp) {
	for from := queue.Address(0); ; {
		c, err := m.Chores(now, from)
		require.NoError(l, err)
		if !c.Empty() {
			l.apply(m, c.Retention(now))
		}
		if from = c.Next; from == 0 && !c.More {
			return
		}
	}
}

// export makes dead letters, and takes them through the steps and reads of an outbox.
func (l *backlog) export(m *queuetest.Machine, first, last queue.Address) {
	for change, e := range []queue.ExpireEntry{
		{Kind: queue.ExpireDead},
		{Kind: queue.ExpireExport, ExportState: queue.ExportExporting, Target: 9},
		{Kind: queue.ExpireExport, ExportState: queue.ExportDone, Target: 9},
	} {
		c := &queue.Expire{Stamp: t0, Group: l.group, Epoch: 1}
		for e.Address, e.Change = first, queue.Change(change); e.Address <= last; e.Address++ {
			c.Entries = append(c.Entries, e)
		}
		l.apply(m, c)
		_, err := m.Exports(l.group, uint64(first), len(c.Entries), 1<<20, true)
		require.NoError(l, err)
	}
}
