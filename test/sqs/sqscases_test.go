//go:build linux && integration

package sqs

import (
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

// object is a JSON object of a request.
type object = map[string]any

// numbered returns n entries whose bodies begin with a prefix.
func numbered(prefix string, n, delaySeconds int) (entries []sqsuser.Entry) {
	for i := range n {
		entries = append(entries, sqsuser.Entry{Body: fmt.Sprint(prefix, i), Delay: delaySeconds})
	}
	return entries
}

// holdMessages receives the only visible message, and returns once its lease is recorded.
func holdMessages(q sqsuser.Queue) sqsuser.Message {
	q.T.Helper()
	for {
		m := q.Next()
		if q.Hide(m, sqsuser.LongTimeout) {
			return m
		}
		q.Hide(m, 0)
	}
}

// addMessage stores one more message. The native client is used, because its repeats double nothing in a standard
// queue.
func addMessage(q sqsuser.Queue, body, group string) {
	q.T.Helper()
	_, err := q.Native.Publish(q.T.Context(), q.Name, client.Message{Body: []byte(body), Key: []byte(group)})
	require.NoError(q.T, err)
}

// recordOnlyExtended keeps a lease as young as in its first second, however slow the machine is.
func recordOnlyExtended(q sqsuser.Queue) {
	q.T.Helper()
	rig.Eventually(q.T, rig.ReadyWithin, "the group is configured", func() error {
		g, err := q.Group(q.Name, rig.SQSGroup)
		if err != nil {
			return err
		}
		g.Config.RecordAfterMs = sqsuser.LongTimeout * 1000
		_, err = q.Native.ConfigureGroup(q.T.Context(), q.Name, rig.SQSGroup, g.Config, g.ConfigVersion)
		return err
	})
}

// sqsHonoursHandles uses three handles from before the kill: a stale one, one of a recorded lease, and one of a lease
// that is too young for that.
func sqsHonoursHandles(s sqsScene, q sqsuser.Queue) {
	recordOnlyExtended(q)
	q.Stock(sqsuser.Entry{Body: "contested", Group: "a"})
	stale := holdMessages(q)
	q.Hide(stale, 0)
	current := holdMessages(q)
	require.NotEqual(s.T, stale.ReceiptHandle, current.ReceiptHandle)
	addMessage(q, "recorded", "b")
	recorded := holdMessages(q)
	addMessage(q, "young", "c")
	behind := 0
	if q.IsFIFO() {
		addMessage(q, "behind", "a")
		behind = 1
	}
	s.arm()
	young := q.Next()
	require.Equal(s.T, "young", young.Body)
	s.kill()

	q.Delete(young)
	q.Delete(recorded)
	for _, err := range []error{q.TryDelete(stale), q.TryHide(stale, 1), q.TryHide(stale, 0)} {
		if q.IsFIFO() {
			require.ErrorContains(s.T, err, "The receipt handle has expired.")
		} else {
			require.NoError(s.T, err)
		}
	}
	require.Empty(s.T, q.Receive(10), "the contested message stays hidden, and holds its group")
	q.AwaitCounts(behind, 1, 0)
	q.Delete(current)
	if q.IsFIFO() {
		m := q.Next()
		require.Equal(s.T, "behind", m.Body)
		q.Delete(m)
	}
	q.RequireLeft(0, 0)
}

// sqsKeepsReceiveCounts lets a message fail before the kill, during the kill, and after it.
func sqsKeepsReceiveCounts(s sqsScene) {
	dead := s.Create(s.prefix+"dead", nil)
	q := s.queue("q", object{"RedrivePolicy": dead.RedrivePolicy(3)})
	id := q.Stock(sqsuser.Entry{Body: "poison"})["poison"]
	count, sure := 0, true
	// fail checks a receive's count, and ends that receive after some seconds.
	fail := func(m sqsuser.Message, seconds int) {
		require.Equal(s.T, id, m.MessageID)
		if sure || m.ReceiveCount() != count {
			count++
		}
		require.Equal(s.T, count, m.ReceiveCount())
		require.LessOrEqual(s.T, count, 3)
		sure = q.Hide(m, seconds)
	}
	fail(q.Next(), 0)
	s.arm()
	fail(q.Next(), 2)
	s.kill()

	var letter []sqsuser.Message
	rig.Eventually(s.T, rig.ReadyWithin, "the message is in the dead-letter queue", func() error {
		for _, m := range q.Receive(1) {
			fail(m, 0)
		}
		if letter = dead.Receive(10); letter == nil {
			return rig.ErrNotYet
		}
		return nil
	})
	require.Equal(s.T, 3, count)
	require.Len(s.T, letter, 1)
	require.Equal(s.T, []string{id, "poison"}, []string{letter[0].MessageID, letter[0].Body})
	dead.Delete(letter[0])
	q.RequireLeft(0, 0)
	dead.RequireLeft(0, 0)
}

// sqsPurgesWhole asks the queue's leader for a purge at the moment of the kill.
func sqsPurgesWhole(s sqsScene) {
	const stored = 20
	q := s.queue("q", nil)
	q.Stock(append(numbered("now", stored-5, 0), numbered("later", 5, sqsuser.LongTimeout)...)...)
	old := q.Await(5)
	s.arm()
	s.ripe()
	<-s.shared.imminent
	purge := object{"QueueUrl": q.Name}
	err := s.Callers[s.leader.ID-1].SQS(s.T.Context(), "PurgeQueue", purge, nil)
	s.kill()

	if err != nil {
		_ = q.TryHide(old[0], 0) // Any answer shows that the queue has a home again.
		left := q.AwaitStored(0)
		s.T.Logf("the purge has no answer, and has left %d messages", left)
		require.Contains(s.T, []int{0, stored}, left)
		if left == stored {
			if err := q.Try("PurgeQueue", purge, nil); err != nil {
				require.ErrorContains(s.T, err, "PurgeQueueInProgress")
			}
		}
	}
	q.RequireLeft(0, 0)
	id := q.Stock(sqsuser.Entry{Body: "new"})["new"]
	for _, m := range old {
		q.Delete(m)
	}
	q.Hide(holdMessages(q), 0)
	m := q.Next()
	require.Equal(s.T, id, m.MessageID)
	require.GreaterOrEqual(s.T, m.ReceiveCount(), 2)
}

// sqsKeepsDeleted deletes messages just before the kill, each after another kind of life.
func sqsKeepsDeleted(s sqsScene) {
	dead := s.queue("dead", nil)
	q := s.queue("q", object{"RedrivePolicy": dead.RedrivePolicy(3)})
	ids := q.Stock(sqsuser.Entry{Body: "plain"}, sqsuser.Entry{Body: "again"}, sqsuser.Entry{Body: "delayed", Delay: 1},
		sqsuser.Entry{Body: "poison 1"}, sqsuser.Entry{Body: "poison 2"})
	held := map[string]sqsuser.Message{} // the newest receive of each message that stays in q
	holdUntil := func(what string, reached func() bool) {
		rig.Eventually(s.T, rig.ReadyWithin, what, func() error {
			for _, m := range q.Receive(10) {
				poison := m.MessageID == ids["poison 1"] || m.MessageID == ids["poison 2"] // A move gives a new id.
				if poison || m.Body == "again" && m.ReceiveCount() == 1 {
					q.Hide(m, 0)
				} else {
					held[m.Body] = m
				}
			}
			if !reached() {
				return rig.ErrNotYet
			}
			return nil
		})
	}
	holdUntil("two messages are dead", func() bool { return dead.AwaitStored(0) == 2 })
	letter := dead.Next()
	require.Equal(s.T, ids[letter.Body], letter.MessageID)
	dead.Delete(letter)
	dead.StartMove(object{})
	dead.AwaitMoved()
	holdUntil("the other letter is back", func() bool { return len(held) == 4 })
	s.arm()
	for _, m := range held {
		q.Delete(m)
	}
	s.kill()
	q.RequireLeft(0, 0)
	dead.RequireLeft(0, 0)
}

// sqsKeepsDelays has messages that come due soon after the kill, and others that never do.
func sqsKeepsDelays(s sqsScene) {
	const soon, never, delaySeconds = 6, 4, 4
	q := s.queue("q", nil)
	s.arm()
	due := time.Now().Add(delaySeconds * time.Second).Truncate(time.Millisecond)
	ids := q.Stock(append(numbered("soon", soon, delaySeconds), numbered("never", never, sqsuser.LongTimeout)...)...)
	s.kill()
	for len(ids) > never {
		got := q.Await(10)
		require.WithinRange(s.T, time.Now(), due, due.Add(time.Hour), "a message is early")
		for _, m := range got {
			require.Contains(s.T, m.Body, "soon")
			require.Equal(s.T, ids[m.Body], m.MessageID, "%s comes once", m.Body)
			require.Equal(s.T, 1, m.ReceiveCount())
			delete(ids, m.Body)
			q.Delete(m)
		}
	}
	q.RequireLeft(0, never)
}

// sqsMovesOnce has a move task under way at the kill.
func sqsMovesOnce(s sqsScene) {
	const letters = 60
	dead := s.queue("dead", nil)
	q := s.Create(s.prefix+"q", object{"RedrivePolicy": dead.RedrivePolicy(3)})
	missing := dead.Stock(numbered("letter", letters, 0)...)
	s.arm()
	dead.StartMove(object{"DestinationArn": q.ARN(), "MaxNumberOfMessagesPerSecond": 30})
	s.T.Logf("%d of %d messages are moved before the kill", q.AwaitStored(1), letters)
	s.kill()
	dead.AwaitMoved()
	for len(missing) > 0 {
		for _, m := range q.Await(10) {
			require.Contains(s.T, missing, m.Body, "a message is doubled")
			delete(missing, m.Body)
			q.Delete(m)
		}
	}
	q.RequireLeft(0, 0)
	dead.RequireLeft(0, 0)
}
