//go:build linux

package sqsuser

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// LongTimeout is a visibility timeout or a delay, in seconds, that outlasts a test.
const LongTimeout = 900

// User calls a fleet as an SDK behind a balancer does: each call goes to the next host, and passing faults are
// repeated.
type User struct {
	*rig.Fleet
	Native  *client.Client
	Callers []Caller
	Turn    *atomic.Uint64
}

// New returns a user of a fleet whose hosts are all full hosts.
func New(f *rig.Fleet) User {
	u := User{Fleet: f, Native: f.Client(client.Options{}), Turn: new(atomic.Uint64)}
	for _, h := range f.Hosts {
		u.Callers = append(u.Callers, NewCaller(f.T, h.API, 64))
	}
	return u
}

// In returns the user for a subtest.
func (u User) In(t *testing.T) User {
	f := *u.Fleet
	f.T = t
	u.Fleet, u.Turn = &f, new(atomic.Uint64)
	return u
}

// Try returns an error if the request is refused for good, or if no host has answered for long.
func (u User) Try(action string, in, out any) (err error) {
	_ = rig.Poll(rig.ReadyWithin, func() error {
		err = u.Callers[u.Turn.Add(1)%uint64(len(u.Callers))].SQS(u.T.Context(), action, in, out)
		if r, ok := errors.AsType[*httpRefusal](err); ok && r.status != http.StatusServiceUnavailable {
			return nil
		}
		return err
	})
	return err
}

// Do is like Try, but fails the test on an error.
func (u User) Do(action string, in, out any) {
	u.T.Helper()
	require.NoError(u.T, u.Try(action, in, out), "%s %v", action, in)
}

// Queue is a queue as one user calls it.
type Queue struct {
	User
	Name string
}

// Create creates a queue.
func (u User) Create(name string, attributes object) Queue {
	u.T.Helper()
	u.Do("CreateQueue", object{"QueueName": name, "Attributes": attributes}, nil)
	return Queue{u, name}
}

// Queues lists all queues.
func (u User) Queues() (all []Queue) {
	u.T.Helper()
	var list struct{ QueueURLs []string }
	u.Do("ListQueues", object{}, &list)
	for _, url := range list.QueueURLs {
		all = append(all, Queue{u, path.Base(url)})
	}
	return all
}

// ARN returns the queue's ARN.
func (q Queue) ARN() string { return q.Attributes("QueueArn")["QueueArn"] }

// RedrivePolicy returns a policy that makes q the dead-letter queue of another queue.
func (q Queue) RedrivePolicy(maxReceiveCount int) string {
	return fmt.Sprintf(`{"deadLetterTargetArn":%q,"maxReceiveCount":%d}`, q.ARN(), maxReceiveCount)
}

// Attributes returns the named attributes of the queue.
func (q Queue) Attributes(names ...string) map[string]string {
	q.T.Helper()
	var answer struct{ Attributes map[string]string }
	q.Do("GetQueueAttributes", object{"QueueUrl": q.Name, "AttributeNames": names}, &answer)
	return answer.Attributes
}

// Send returns the answers in the order of the entries, which are at most ten.
func (q Queue) Send(entries ...Entry) ([]Sent, error) {
	for i := range entries {
		entries[i].ID = strconv.Itoa(i)
	}
	var answer BatchAnswer
	if err := q.Try("SendMessageBatch", object{"QueueUrl": q.Name, "Entries": entries}, &answer); err != nil {
		return nil, err
	}
	return answer.Successful, answer.Complete(len(entries))
}

// Stock fills an empty queue, and returns each body's MessageId. A repeated send can double the messages of a standard
// queue, and Stock then begins again.
func (q Queue) Stock(entries ...Entry) map[string]string {
	q.T.Helper()
	for {
		ids := map[string]string{}
		for from := 0; from < len(entries); from += 10 {
			sent, err := q.Send(entries[from:min(from+10, len(entries))]...)
			require.NoError(q.T, err)
			for i, s := range sent {
				ids[entries[from+i].Body] = s.MessageID
			}
		}
		if q.AwaitStored(len(entries)) == len(entries) {
			return ids
		}
		require.False(q.T, q.IsFIFO(), "a FIFO queue has doubled a message")
		require.Less(q.T, q.Turn.Load(), uint64(200), "the queue doubles messages again and again")
		_, err := q.Native.PurgeQueue(q.T.Context(), &tierqv1.PurgeQueueRequest{Queue: q.Name, All: true})
		require.NoError(q.T, err)
	}
}

// IsFIFO reports whether the queue is a FIFO queue.
func (q Queue) IsFIFO() bool { return strings.HasSuffix(q.Name, ".fifo") }

// AwaitStored returns the number of undeleted messages that the leader shows, once there are at least so many.
func (q Queue) AwaitStored(atLeast int) (n int) {
	q.T.Helper()
	rig.Eventually(q.T, rig.ReadyWithin, "the leader shows the messages of "+q.Name, func() error {
		d, err := q.LeaderHost(q.Name).Describe(q.Name)
		if err != nil || len(d.Groups) == 0 {
			return errors.Join(err, rig.ErrNotYet)
		}
		if n = int(d.Groups[0].Unfinished); n < atLeast {
			return fmt.Errorf("%d of %d", n, atLeast)
		}
		return nil
	})
	return n
}

// TryReceive polls once for up to count messages.
func (q Queue) TryReceive(count, waitSeconds, hideSeconds int) ([]Message, error) {
	var answer struct{ Messages []Message }
	err := q.Try("ReceiveMessage", object{
		"QueueUrl": q.Name, "MaxNumberOfMessages": count, "WaitTimeSeconds": waitSeconds,
		"VisibilityTimeout": hideSeconds, "MessageSystemAttributeNames": []string{"All"},
	}, &answer)
	return answer.Messages, err
}

// Receive makes a short poll, and hides its messages for long.
func (q Queue) Receive(count int) []Message {
	q.T.Helper()
	got, err := q.TryReceive(count, 0, LongTimeout)
	require.NoError(q.T, err)
	return got
}

// Await polls until messages come, and hides them for long.
func (q Queue) Await(count int) (got []Message) {
	q.T.Helper()
	rig.Eventually(q.T, rig.ReadyWithin, "a message of "+q.Name+" comes", func() (err error) {
		got, err = q.TryReceive(count, 1, LongTimeout)
		require.NoError(q.T, err)
		if len(got) == 0 {
			return rig.ErrNotYet
		}
		return nil
	})
	return got
}

// Next waits for one message, and hides it for long.
func (q Queue) Next() Message { q.T.Helper(); return q.Await(1)[0] }

// TryDelete deletes a message, and returns the refusal if there is one.
func (q Queue) TryDelete(m Message) error {
	return q.Try("DeleteMessage", object{"QueueUrl": q.Name, "ReceiptHandle": m.ReceiptHandle}, nil)
}

// Delete is like TryDelete, but fails the test on an error.
func (q Queue) Delete(m Message) { q.T.Helper(); require.NoError(q.T, q.TryDelete(m), m.Body) }

// TryHide changes a message's visibility, and returns the refusal if there is one.
func (q Queue) TryHide(m Message, seconds int) error {
	return q.Try("ChangeMessageVisibility",
		object{"QueueUrl": q.Name, "ReceiptHandle": m.ReceiptHandle, "VisibilityTimeout": seconds}, nil)
}

// Hide changes a message's visibility, and reports false if the home has changed since the receive. Such a change may
// have lost the receive. A busy machine changes homes without a kill.
func (q Queue) Hide(m Message, seconds int) (sure bool) {
	q.T.Helper()
	err := q.TryHide(m, seconds)
	if q.epoch() != epochOfHandle(m.ReceiptHandle) {
		return false
	}
	require.NoError(q.T, err, m.Body)
	return true
}

// epochOfHandle leaves out the end of the timeout, which follows the receipt in 12 digits.
func epochOfHandle(handle string) uint64 { return rig.EpochOf(handle[:len(handle)-12]) }

// epoch is the newest epoch of the home that any host knows.
func (q Queue) epoch() (newest uint64) {
	for _, h := range q.Hosts {
		if s, err := h.Stats(q.Name); err == nil {
			for _, g := range s.Partitions[0].Groups {
				newest = max(newest, g.Epoch)
			}
		}
	}
	return newest
}

// AwaitCounts waits until the queue's attributes show these numbers of messages.
func (q Queue) AwaitCounts(visible, hidden, delayed int) {
	q.T.Helper()
	const prefix = "ApproximateNumberOfMessages"
	want := fmt.Sprintf("%d visible, %d hidden, %d delayed", visible, hidden, delayed)
	rig.Eventually(q.T, rig.ReadyWithin, q.Name+" has "+want, func() error {
		a := q.Attributes(prefix, prefix+"NotVisible", prefix+"Delayed")
		got := fmt.Sprintf("%s visible, %s hidden, %s delayed", a[prefix], a[prefix+"NotVisible"], a[prefix+"Delayed"])
		if got != want {
			return errors.New(got)
		}
		return nil
	})
}

// RequireLeft checks that no message can be received, and that the others are counted.
func (q Queue) RequireLeft(hidden, delayed int) {
	q.T.Helper()
	require.Empty(q.T, q.Receive(10), q.Name)
	q.AwaitCounts(0, hidden, delayed)
	require.Empty(q.T, q.Receive(10), q.Name)
}

// AwaitMoved waits until the newest move task out of q is complete.
func (q Queue) AwaitMoved() {
	q.T.Helper()
	source := object{"SourceArn": q.ARN()}
	rig.Eventually(q.T, 2*rig.ReadyWithin, "the move task is complete", func() error {
		var list struct {
			Results []struct{ Status, FailureReason string }
		}
		q.Do("ListMessageMoveTasks", source, &list)
		if len(list.Results) == 0 || list.Results[0].Status != "COMPLETED" {
			return fmt.Errorf("%+v", list.Results)
		}
		return nil
	})
}

// StartMove starts a move task out of q. A repeated call that finds the first call's task counts as a success.
func (q Queue) StartMove(in object) {
	q.T.Helper()
	in["SourceArn"] = q.ARN()
	if err := q.Try("StartMessageMoveTask", in, nil); err != nil {
		require.ErrorContains(q.T, err, "already a task running")
	}
}

// ReceiveCount returns how often the message has been received.
func (m Message) ReceiveCount() int {
	n, _ := strconv.Atoi(m.Attributes["ApproximateReceiveCount"])
	return n
}
