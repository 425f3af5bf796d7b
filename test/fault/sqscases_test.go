//go:build linux

package fault

import (
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

// numbered returns n entries whose bodies begin with a prefix.
func numbered(prefix string, n, delaySeconds int) (entries []sqsEntry) {
	for i := range n {
		entries = append(entries, sqsEntry{Body: fmt.Sprint(prefix, i), Delay: delaySeconds})
	}
	return entries
}

// hold receives the only visible message, and returns once its lease is recorded.
func (q sqsQueue) hold() sqsMessage {
	q.t.Helper()
	for {
		m := q.next()
		if q.hide(m, longTimeout) {
			return m
		}
		q.hide(m, 0)
	}
}

// add stores one more message. The native client is used, because its repeats double nothing in a standard queue.
func (q sqsQueue) add(body, group string) {
	q.t.Helper()
	_, err := q.native.Publish(q.t.Context(), q.name, client.Message{Body: []byte(body), Key: []byte(group)})
	require.NoError(q.t, err)
}

// recordOnlyExtended keeps a lease as young as in its first second, however slow the machine is.
func (q sqsQueue) recordOnlyExtended() {
	q.t.Helper()
	eventually(q.t, readyWithin, "the group is configured", func() error {
		g, err := q.group(q.name, sqsGroup)
		if err != nil {
			return err
		}
		g.Config.RecordAfterMs = longTimeout * 1000
		_, err = q.native.ConfigureGroup(q.t.Context(), q.name, sqsGroup, g.Config, g.ConfigVersion)
		return err
	})
}

// sqsHonoursHandles uses three handles from before the kill: a stale one, one of a recorded lease, and one of a lease
// that is too young for that.
func sqsHonoursHandles(s sqsScene, q sqsQueue) {
	q.recordOnlyExtended()
	q.stock(sqsEntry{Body: "contested", Group: "a"})
	stale := q.hold()
	q.hide(stale, 0)
	current := q.hold()
	require.NotEqual(s.t, stale.ReceiptHandle, current.ReceiptHandle)
	q.add("recorded", "b")
	recorded := q.hold()
	q.add("young", "c")
	behind := 0
	if q.isFIFO() {
		q.add("behind", "a")
		behind = 1
	}
	s.arm()
	young := q.next()
	require.Equal(s.t, "young", young.Body)
	s.kill()

	q.delete(young)
	q.delete(recorded)
	for _, err := range []error{q.tryDelete(stale), q.tryHide(stale, 1), q.tryHide(stale, 0)} {
		if q.isFIFO() {
			require.ErrorContains(s.t, err, "The receipt handle has expired.")
		} else {
			require.NoError(s.t, err)
		}
	}
	require.Empty(s.t, q.receive(10), "the contested message stays hidden, and holds its group")
	q.awaitCounts(behind, 1, 0)
	q.delete(current)
	if q.isFIFO() {
		m := q.next()
		require.Equal(s.t, "behind", m.Body)
		q.delete(m)
	}
	q.requireLeft(0, 0)
}

// sqsKeepsReceiveCounts lets a message fail before the kill, during the kill, and after it.
func sqsKeepsReceiveCounts(s sqsScene) {
	dead := s.create(s.prefix+"dead", nil)
	q := s.queue("q", object{"RedrivePolicy": dead.redrivePolicy(3)})
	id := q.stock(sqsEntry{Body: "poison"})["poison"]
	count, sure := 0, true
	// fail checks a receive's count, and ends that receive after some seconds.
	fail := func(m sqsMessage, seconds int) {
		require.Equal(s.t, id, m.MessageID)
		if sure || m.receiveCount() != count {
			count++
		}
		require.Equal(s.t, count, m.receiveCount())
		require.LessOrEqual(s.t, count, 3)
		sure = q.hide(m, seconds)
	}
	fail(q.next(), 0)
	s.arm()
	fail(q.next(), 2)
	s.kill()

	var letter []sqsMessage
	eventually(s.t, readyWithin, "the message is in the dead-letter queue", func() error {
		for _, m := range q.receive(1) {
			fail(m, 0)
		}
		if letter = dead.receive(10); letter == nil {
			return errNotYet
		}
		return nil
	})
	require.Equal(s.t, 3, count)
	require.Len(s.t, letter, 1)
	require.Equal(s.t, []string{id, "poison"}, []string{letter[0].MessageID, letter[0].Body})
	dead.delete(letter[0])
	q.requireLeft(0, 0)
	dead.requireLeft(0, 0)
}

// sqsPurgesWhole asks the queue's leader for a purge at the moment of the kill.
func sqsPurgesWhole(s sqsScene) {
	const stored = 20
	q := s.queue("q", nil)
	q.stock(append(numbered("now", stored-5, 0), numbered("later", 5, longTimeout)...)...)
	old := q.await(5)
	s.arm()
	s.ripe()
	<-s.shared.imminent
	purge := object{"QueueUrl": q.name}
	err := s.callers[s.leader.id-1].sqs(s.t.Context(), "PurgeQueue", purge, nil)
	s.kill()

	if err != nil {
		_ = q.tryHide(old[0], 0) // Any answer shows that the queue has a home again.
		left := q.awaitStored(0)
		s.t.Logf("the purge has no answer, and has left %d messages", left)
		require.Contains(s.t, []int{0, stored}, left)
		if left == stored {
			if err := q.try("PurgeQueue", purge, nil); err != nil {
				require.ErrorContains(s.t, err, "PurgeQueueInProgress")
			}
		}
	}
	q.requireLeft(0, 0)
	id := q.stock(sqsEntry{Body: "new"})["new"]
	for _, m := range old {
		q.delete(m)
	}
	q.hide(q.hold(), 0)
	m := q.next()
	require.Equal(s.t, id, m.MessageID)
	require.GreaterOrEqual(s.t, m.receiveCount(), 2)
}

// sqsKeepsDeleted deletes messages just before the kill, each after another kind of life.
func sqsKeepsDeleted(s sqsScene) {
	dead := s.queue("dead", nil)
	q := s.queue("q", object{"RedrivePolicy": dead.redrivePolicy(3)})
	ids := q.stock(sqsEntry{Body: "plain"}, sqsEntry{Body: "again"}, sqsEntry{Body: "delayed", Delay: 1},
		sqsEntry{Body: "poison 1"}, sqsEntry{Body: "poison 2"})
	held := map[string]sqsMessage{} // the newest receive of each message that stays in q
	holdUntil := func(what string, reached func() bool) {
		eventually(s.t, readyWithin, what, func() error {
			for _, m := range q.receive(10) {
				poison := m.MessageID == ids["poison 1"] || m.MessageID == ids["poison 2"] // A move gives a new id.
				if poison || m.Body == "again" && m.receiveCount() == 1 {
					q.hide(m, 0)
				} else {
					held[m.Body] = m
				}
			}
			if !reached() {
				return errNotYet
			}
			return nil
		})
	}
	holdUntil("two messages are dead", func() bool { return dead.awaitStored(0) == 2 })
	letter := dead.next()
	require.Equal(s.t, ids[letter.Body], letter.MessageID)
	dead.delete(letter)
	dead.startMove(object{})
	dead.awaitMoved()
	holdUntil("the other letter is back", func() bool { return len(held) == 4 })
	s.arm()
	for _, m := range held {
		q.delete(m)
	}
	s.kill()
	q.requireLeft(0, 0)
	dead.requireLeft(0, 0)
}

// sqsKeepsDelays has messages that come due soon after the kill, and others that never do.
func sqsKeepsDelays(s sqsScene) {
	const soon, never, delaySeconds = 6, 4, 4
	q := s.queue("q", nil)
	s.arm()
	due := time.Now().Add(delaySeconds * time.Second).Truncate(time.Millisecond)
	ids := q.stock(append(numbered("soon", soon, delaySeconds), numbered("never", never, longTimeout)...)...)
	s.kill()
	for len(ids) > never {
		got := q.await(10)
		require.WithinRange(s.t, time.Now(), due, due.Add(time.Hour), "a message is early")
		for _, m := range got {
			require.Contains(s.t, m.Body, "soon")
			require.Equal(s.t, ids[m.Body], m.MessageID, "%s comes once", m.Body)
			require.Equal(s.t, 1, m.receiveCount())
			delete(ids, m.Body)
			q.delete(m)
		}
	}
	q.requireLeft(0, never)
}

// sqsMovesOnce has a move task under way at the kill.
func sqsMovesOnce(s sqsScene) {
	const letters = 60
	dead := s.queue("dead", nil)
	q := s.create(s.prefix+"q", object{"RedrivePolicy": dead.redrivePolicy(3)})
	missing := dead.stock(numbered("letter", letters, 0)...)
	s.arm()
	dead.startMove(object{"DestinationArn": q.arn(), "MaxNumberOfMessagesPerSecond": 30})
	s.t.Logf("%d of %d messages are moved before the kill", q.awaitStored(1), letters)
	s.kill()
	dead.awaitMoved()
	for len(missing) > 0 {
		for _, m := range q.await(10) {
			require.Contains(s.t, missing, m.Body, "a message is doubled")
			delete(missing, m.Body)
			q.delete(m)
		}
	}
	q.requireLeft(0, 0)
	dead.requireLeft(0, 0)
}
