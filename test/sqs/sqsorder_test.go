//go:build linux && integration

package sqs

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

const (
	orderGroups = 2
	orderBatch  = 4
	// orderBatches is how many batches a group gets at least before the kill, and after it.
	orderBatches = 3
)

// sqsKeepsOrder sends, repeats and consumes the groups of a FIFO queue right through the kill.
func sqsKeepsOrder(s sqsScene) {
	q := s.queue("q.fifo", nil)
	gone := sqsuser.Entry{Body: "deleted before the kill", Group: "g", DedupID: "x"}
	first, err := q.Send(gone)
	require.NoError(s.T, err)
	q.Delete(q.Next())

	s.arm()
	book := &orderBook{t: s.T, groups: map[string][]*orderEntry{}}
	ctx, stop := context.WithCancel(s.T.Context())
	var begun, producers, consumers sync.WaitGroup
	defer consumers.Wait()
	defer stop()
	for i := range orderGroups {
		begun.Add(1)
		own := sqsuser.Queue{User: q.In(s.T), Name: q.Name} // with its own turn, so that a repeat goes to another host
		producers.Go(func() { book.produce(own, fmt.Sprint("g", i), sync.OnceFunc(begun.Done), s.shared.done) })
		consumers.Go(func() { book.consume(ctx, q) })
	}
	begun.Wait()
	s.kill()
	producers.Wait()

	gone.Body = "a repeat with another body"
	again, err := q.Send(gone)
	require.NoError(s.T, err)
	require.Equal(s.T, first, again)
	rig.Eventually(s.T, 2*rig.ReadyWithin, "all messages are received", book.allReceived)
	q.AwaitCounts(0, 0, 0)
	stop()
	consumers.Wait()
	book.checkIDs()
	q.RequireLeft(0, 0)
}

// orderBook notes what becomes of each message. A body is the message's place in its group.
type orderBook struct {
	t     *testing.T
	clock atomic.Uint64 // orders the starts of receives and the answers of deletes

	mu     sync.Mutex
	groups map[string][]*orderEntry
}

type orderEntry struct {
	sent      sqsuser.Sent
	received  []sqsuser.Message
	deleting  bool
	deletedAt uint64
}

func (b *orderBook) produce(q sqsuser.Queue, group string, begun func(), killed <-chan struct{}) {
	defer begun()
	for batch, after := 0, 0; after < orderBatches; batch++ {
		entries, noted := b.nextBatch(group)
		sent, err := q.Send(entries...)
		if !assert.NoError(b.t, err) {
			return
		}
		again, err := q.Send(entries...)
		if !assert.NoError(b.t, err) || !assert.Equal(b.t, sent, again, "a repeat has the first answer") {
			return
		}
		for i, e := range noted {
			e.sent = sent[i]
		}
		if batch >= orderBatches {
			begun()
		}
		select {
		case <-killed:
			after++
			begun()
		default:
		}
	}
}

func (b *orderBook) nextBatch(group string) (entries []sqsuser.Entry, noted []*orderEntry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for range orderBatch {
		body, e := strconv.Itoa(len(b.groups[group])), new(orderEntry)
		entries = append(entries, sqsuser.Entry{Body: body, Group: group, DedupID: group + "-" + body})
		noted = append(noted, e)
		b.groups[group] = append(b.groups[group], e)
	}
	return entries, noted
}

// consume deletes what it receives, but gives every fifth answer back.
func (b *orderBook) consume(ctx context.Context, q sqsuser.Queue) {
	for answers := 1; ctx.Err() == nil; {
		began := b.clock.Add(1)
		got, err := q.TryReceive(10, 1, 2)
		if !assert.NoError(b.t, err) {
			return
		}
		if len(got) == 0 {
			continue
		}
		answers++
		deletes := answers%5 != 0
		noted := b.noteAnswer(got, began, deletes)
		action, entries := "ChangeMessageVisibilityBatch", []object{}
		for i, m := range got {
			entries = append(entries, object{"Id": strconv.Itoa(i), "ReceiptHandle": m.ReceiptHandle})
			if deletes {
				action = "DeleteMessageBatch"
			} else {
				entries[i]["VisibilityTimeout"] = 0
			}
		}
		var answer sqsuser.BatchAnswer
		if !assert.NoError(b.t, q.Try(action, object{"QueueUrl": q.Name, "Entries": entries}, &answer)) {
			return
		}
		if deletes {
			b.noteDeletes(noted, answer)
		}
	}
}

// noteAnswer checks that no message is a deleted one, and that no message overtakes an earlier one.
func (b *orderBook) noteAnswer(got []sqsuser.Message, began uint64, deletes bool) (noted []*orderEntry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range got {
		group := b.groups[m.Attributes["MessageGroupId"]]
		place, err := strconv.Atoi(m.Body)
		if err != nil || place >= len(group) {
			b.t.Errorf("a deleted message or its repeat has come: %+v", m)
			noted = append(noted, new(orderEntry))
			continue
		}
		e := group[place]
		assert.False(b.t, e.deletedAt != 0 && e.deletedAt < began, "came after its delete: %+v", m)
		overtaken := slices.IndexFunc(group[:place], func(o *orderEntry) bool {
			return !o.deleting && !slices.Contains(noted, o)
		})
		assert.Negative(b.t, overtaken, "overtaken by %+v", m)
		e.received, noted = append(e.received, m), append(noted, e)
	}
	for _, e := range noted {
		e.deleting = e.deleting || deletes
	}
	return noted
}

func (b *orderBook) noteDeletes(noted []*orderEntry, answer sqsuser.BatchAnswer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, done := range answer.Successful {
		if i, _ := strconv.Atoi(done.ID); noted[i].deletedAt == 0 {
			noted[i].deletedAt = b.clock.Add(1)
		}
	}
	for _, failed := range answer.Failed {
		assert.Contains(b.t, failed.Message, "The receipt handle has expired.")
	}
}

func (b *orderBook) allReceived() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, group := range b.groups {
		if i := slices.IndexFunc(group, func(e *orderEntry) bool { return e.received == nil }); i >= 0 {
			return fmt.Errorf("message %d of %s is missing", i, name)
		}
	}
	return nil
}

// checkIDs shows that each message is stored once, under the ids of its send.
func (b *orderBook) checkIDs() {
	for name, group := range b.groups {
		last := ""
		for i, e := range group {
			require.Greater(b.t, e.sent.SequenceNumber, last, "message %d of %s", i, name)
			last = e.sent.SequenceNumber
			for _, m := range e.received {
				require.Equal(b.t, e.sent.MessageID, m.MessageID, "message %d of %s", i, name)
				require.Equal(b.t, last, m.Attributes["SequenceNumber"], "message %d of %s", i, name)
			}
		}
	}
}
