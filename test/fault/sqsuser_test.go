//go:build linux

package fault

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
)

// longTimeout is a visibility timeout or a delay, in seconds, that outlasts a test.
const longTimeout = 900

// sqsUser calls a fleet as an SDK behind a balancer does: each call goes to the next host, and passing faults are
// repeated.
type sqsUser struct {
	*fleet
	native  *client.Client
	callers []jsonCaller
	turn    *atomic.Uint64
}

func newSQSUser(f *fleet) sqsUser {
	u := sqsUser{fleet: f, native: f.client(client.Options{}), turn: new(atomic.Uint64)}
	for _, h := range f.hosts {
		u.callers = append(u.callers, newJSONCaller(f.t, h.api, 64))
	}
	return u
}

// in returns the user for a subtest.
func (u sqsUser) in(t *testing.T) sqsUser {
	f := *u.fleet
	f.t = t
	u.fleet, u.turn = &f, new(atomic.Uint64)
	return u
}

// try returns an error if the request is refused for good, or if no host has answered for long.
func (u sqsUser) try(action string, in, out any) (err error) {
	_ = poll(readyWithin, func() error {
		err = u.callers[u.turn.Add(1)%uint64(len(u.callers))].sqs(u.t.Context(), action, in, out)
		if r, ok := errors.AsType[*httpRefusal](err); ok && r.status != http.StatusServiceUnavailable {
			return nil
		}
		return err
	})
	return err
}

func (u sqsUser) do(action string, in, out any) {
	u.t.Helper()
	require.NoError(u.t, u.try(action, in, out), "%s %v", action, in)
}

// sqsQueue is a queue as one user calls it.
type sqsQueue struct {
	sqsUser
	name string
}

func (u sqsUser) create(name string, attributes object) sqsQueue {
	u.t.Helper()
	u.do("CreateQueue", object{"QueueName": name, "Attributes": attributes}, nil)
	return sqsQueue{u, name}
}

func (u sqsUser) queues() (all []sqsQueue) {
	u.t.Helper()
	var list struct{ QueueURLs []string }
	u.do("ListQueues", object{}, &list)
	for _, url := range list.QueueURLs {
		all = append(all, sqsQueue{u, path.Base(url)})
	}
	return all
}

func (q sqsQueue) arn() string { return q.attributes("QueueArn")["QueueArn"] }

// redrivePolicy makes q the dead-letter queue of another queue.
func (q sqsQueue) redrivePolicy(maxReceiveCount int) string {
	return fmt.Sprintf(`{"deadLetterTargetArn":%q,"maxReceiveCount":%d}`, q.arn(), maxReceiveCount)
}

func (q sqsQueue) attributes(names ...string) map[string]string {
	q.t.Helper()
	var answer struct{ Attributes map[string]string }
	q.do("GetQueueAttributes", object{"QueueUrl": q.name, "AttributeNames": names}, &answer)
	return answer.Attributes
}

// send returns the answers in the order of the entries, which are at most ten.
func (q sqsQueue) send(entries ...sqsEntry) ([]sqsSent, error) {
	for i := range entries {
		entries[i].ID = strconv.Itoa(i)
	}
	var answer sqsBatchAnswer
	if err := q.try("SendMessageBatch", object{"QueueUrl": q.name, "Entries": entries}, &answer); err != nil {
		return nil, err
	}
	return answer.Successful, answer.complete(len(entries))
}

// stock fills an empty queue, and returns each body's MessageId. A repeated send can double the messages of a standard
// queue, and stock then begins again.
func (q sqsQueue) stock(entries ...sqsEntry) map[string]string {
	q.t.Helper()
	for {
		ids := map[string]string{}
		for from := 0; from < len(entries); from += 10 {
			sent, err := q.send(entries[from:min(from+10, len(entries))]...)
			require.NoError(q.t, err)
			for i, s := range sent {
				ids[entries[from+i].Body] = s.MessageID
			}
		}
		if q.awaitStored(len(entries)) == len(entries) {
			return ids
		}
		require.False(q.t, q.isFIFO(), "a FIFO queue has doubled a message")
		require.Less(q.t, q.turn.Load(), uint64(200), "the queue doubles messages again and again")
		_, err := q.native.PurgeQueue(q.t.Context(), &tierqv1.PurgeQueueRequest{Queue: q.name, All: true})
		require.NoError(q.t, err)
	}
}

func (q sqsQueue) isFIFO() bool { return strings.HasSuffix(q.name, ".fifo") }

// awaitStored returns the number of undeleted messages that the leader shows, once there are at least so many.
func (q sqsQueue) awaitStored(atLeast int) (n int) {
	q.t.Helper()
	eventually(q.t, readyWithin, "the leader shows the messages of "+q.name, func() error {
		d, err := q.leaderHost(q.name).describe(q.name)
		if err != nil || len(d.Groups) == 0 {
			return errors.Join(err, errNotYet)
		}
		if n = int(d.Groups[0].Unfinished); n < atLeast {
			return fmt.Errorf("%d of %d", n, atLeast)
		}
		return nil
	})
	return n
}

func (q sqsQueue) tryReceive(count, waitSeconds, hideSeconds int) ([]sqsMessage, error) {
	var answer struct{ Messages []sqsMessage }
	err := q.try("ReceiveMessage", object{
		"QueueUrl": q.name, "MaxNumberOfMessages": count, "WaitTimeSeconds": waitSeconds,
		"VisibilityTimeout": hideSeconds, "MessageSystemAttributeNames": []string{"All"},
	}, &answer)
	return answer.Messages, err
}

// receive makes a short poll, and hides its messages for long.
func (q sqsQueue) receive(count int) []sqsMessage {
	q.t.Helper()
	got, err := q.tryReceive(count, 0, longTimeout)
	require.NoError(q.t, err)
	return got
}

// await polls until messages come, and hides them for long.
func (q sqsQueue) await(count int) (got []sqsMessage) {
	q.t.Helper()
	eventually(q.t, readyWithin, "a message of "+q.name+" comes", func() (err error) {
		got, err = q.tryReceive(count, 1, longTimeout)
		require.NoError(q.t, err)
		if len(got) == 0 {
			return errNotYet
		}
		return nil
	})
	return got
}

func (q sqsQueue) next() sqsMessage { q.t.Helper(); return q.await(1)[0] }

func (q sqsQueue) tryDelete(m sqsMessage) error {
	return q.try("DeleteMessage", object{"QueueUrl": q.name, "ReceiptHandle": m.ReceiptHandle}, nil)
}

func (q sqsQueue) delete(m sqsMessage) { q.t.Helper(); require.NoError(q.t, q.tryDelete(m), m.Body) }

func (q sqsQueue) tryHide(m sqsMessage, seconds int) error {
	return q.try("ChangeMessageVisibility",
		object{"QueueUrl": q.name, "ReceiptHandle": m.ReceiptHandle, "VisibilityTimeout": seconds}, nil)
}

// hide changes a message's visibility, and reports false if the home has changed since the receive. Such a change may
// have lost the receive. A busy machine changes homes without a kill.
func (q sqsQueue) hide(m sqsMessage, seconds int) (sure bool) {
	q.t.Helper()
	err := q.tryHide(m, seconds)
	if q.epoch() != epochOfHandle(m.ReceiptHandle) {
		return false
	}
	require.NoError(q.t, err, m.Body)
	return true
}

// epochOfHandle leaves out the end of the timeout, which follows the receipt in 12 digits.
func epochOfHandle(handle string) uint64 { return epochOf(handle[:len(handle)-12]) }

// epoch is the newest epoch of the home that any host knows.
func (q sqsQueue) epoch() (newest uint64) {
	for _, h := range q.hosts {
		if s, err := h.stats(q.name); err == nil {
			for _, g := range s.Partitions[0].Groups {
				newest = max(newest, g.Epoch)
			}
		}
	}
	return newest
}

func (q sqsQueue) awaitCounts(visible, hidden, delayed int) {
	q.t.Helper()
	const prefix = "ApproximateNumberOfMessages"
	want := fmt.Sprintf("%d visible, %d hidden, %d delayed", visible, hidden, delayed)
	eventually(q.t, readyWithin, q.name+" has "+want, func() error {
		a := q.attributes(prefix, prefix+"NotVisible", prefix+"Delayed")
		got := fmt.Sprintf("%s visible, %s hidden, %s delayed", a[prefix], a[prefix+"NotVisible"], a[prefix+"Delayed"])
		if got != want {
			return errors.New(got)
		}
		return nil
	})
}

// requireLeft checks that no message can be received, and that the others are counted.
func (q sqsQueue) requireLeft(hidden, delayed int) {
	q.t.Helper()
	require.Empty(q.t, q.receive(10), q.name)
	q.awaitCounts(0, hidden, delayed)
	require.Empty(q.t, q.receive(10), q.name)
}

// awaitMoved waits until the newest move task out of q is complete.
func (q sqsQueue) awaitMoved() {
	q.t.Helper()
	source := object{"SourceArn": q.arn()}
	eventually(q.t, 2*readyWithin, "the move task is complete", func() error {
		var list struct {
			Results []struct{ Status, FailureReason string }
		}
		q.do("ListMessageMoveTasks", source, &list)
		if len(list.Results) == 0 || list.Results[0].Status != "COMPLETED" {
			return fmt.Errorf("%+v", list.Results)
		}
		return nil
	})
}

// startMove takes a repeat that finds the first call's task as a success.
func (q sqsQueue) startMove(in object) {
	q.t.Helper()
	in["SourceArn"] = q.arn()
	if err := q.try("StartMessageMoveTask", in, nil); err != nil {
		require.ErrorContains(q.t, err, "already a task running")
	}
}

func (m sqsMessage) receiveCount() int {
	n, _ := strconv.Atoi(m.Attributes["ApproximateReceiveCount"])
	return n
}
