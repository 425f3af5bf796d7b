//go:build linux && clients

package clients

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func testQueues(t *testing.T, s sdk) {
	q := queue{s, s.call("CreateQueue", fields{"QueueName": "list-a", "tags": fields{"team": "a & b"}}).QueueURL}
	other := s.create("list-b", nil)
	require.Regexp(t, `^http://127\.0\.0\.1:\d+/\d{12}/list-a$`, q.url)
	require.Equal(t, q.url, s.call("GetQueueUrl", fields{"QueueName": "list-a"}).QueueURL)
	first := s.call("ListQueues", fields{"QueueNamePrefix": "list-", "MaxResults": 1})
	second := s.call("ListQueues", fields{"QueueNamePrefix": "list-", "MaxResults": 1, "NextToken": first.NextToken})
	require.Equal(t, []string{q.url, other.url}, append(first.QueueURLs, second.QueueURLs...))
	require.Empty(t, second.NextToken)

	require.Equal(t, "30", q.attribute("VisibilityTimeout"))
	q.do("SetQueueAttributes", fields{"Attributes": fields{"VisibilityTimeout": "45"}})
	require.Equal(t, "45", q.attribute("VisibilityTimeout"))

	q.do("TagQueue", fields{"Tags": fields{"stage": "test", "gone": "soon"}})
	q.do("UntagQueue", fields{"TagKeys": []string{"gone"}})
	require.Equal(t, map[string]string{"team": "a & b", "stage": "test"}, q.do("ListQueueTags", nil).Tags)

	q.do("AddPermission",
		fields{"Label": "senders", "AWSAccountIds": []string{"111122223333"}, "Actions": []string{"SendMessage"}})
	require.Contains(t, q.attribute("Policy"), "111122223333")
	q.do("RemovePermission", fields{"Label": "senders"})
	require.Empty(t, q.attribute("Policy"))

	q.do("SendMessage", entryOf("purged", nil))
	q.awaitCounts("1", "0")
	q.do("PurgeQueue", nil)
	q.awaitCounts("0", "0")
	q.do("DeleteQueue", nil)
	require.Equal(t, []string{other.url}, s.call("ListQueues", fields{"QueueNamePrefix": "list-"}).QueueURLs)
}

// testBatches gives each kind of batch one entry that fails alone.
func testBatches(t *testing.T, s sdk) {
	q := s.create("batches", fields{"MaximumMessageSize": "1024"})
	batch := func(action, code string, bad fields, entries ...fields) {
		for i, entry := range entries {
			entry["Id"] = strconv.Itoa(i)
		}
		bad["Id"] = "bad"
		o := q.do(action, fields{"Entries": append(entries, bad)})
		require.Len(t, o.Successful, len(entries), action)
		require.Equal(t, []sent{{ID: "bad", Code: code, SenderFault: true}}, o.Failed, action)
	}
	batch("SendMessageBatch", "InvalidParameterValue", entryOf(strings.Repeat("x", 1025), nil),
		entryOf("one", nil), entryOf("two", nil))
	first := q.receive(2, nil)
	require.ElementsMatch(t, []string{"one", "two"}, bodies(first))

	hide := func(handle string, seconds int) fields {
		return fields{"ReceiptHandle": handle, "VisibilityTimeout": seconds}
	}
	batch("ChangeMessageVisibilityBatch", "ReceiptHandleIsInvalid", hide("bad", 1),
		hide(first[0].ReceiptHandle, 900), hide(first[1].ReceiptHandle, 0))
	again := q.receive(1, nil)[0]
	require.Equal(t, first[1].MessageID, again.MessageID)
	require.Equal(t, "2", again.Attributes["ApproximateReceiveCount"])

	batch("DeleteMessageBatch", "ReceiptHandleIsInvalid", fields{"ReceiptHandle": "bad"},
		fields{"ReceiptHandle": first[0].ReceiptHandle}, fields{"ReceiptHandle": again.ReceiptHandle})
	q.awaitCounts("0", "0")
}

func testFIFO(t *testing.T, s sdk) {
	q := s.create("orders.fifo", fields{"FifoQueue": "true", "ContentBasedDeduplication": "true"})
	send := func(body string) sent {
		return q.do("SendMessage", fields{"MessageBody": body, "MessageGroupId": body[:1]}).sent
	}
	a1, a2, a3 := send("a1"), send("a2"), send("a3")
	require.Regexp(t, `^\d{20}$`, a1.SequenceNumber)
	require.IsIncreasing(t, []string{a1.SequenceNumber, a2.SequenceNumber, a3.SequenceNumber})
	require.Equal(t, a1, send("a1"), "a repeat gets the first answer")
	require.Equal(t, "MissingParameter", s.try("SendMessage", q.with(entryOf("no group", nil))).Code)

	q.awaitCounts("3", "0")
	out := q.receive(2, nil)
	require.Equal(t, []string{"a1", "a2"}, bodies(out))
	require.Equal(t, "a", out[0].Attributes["MessageGroupId"])
	require.Equal(t, a1.SequenceNumber, out[0].Attributes["SequenceNumber"])

	send("b1")
	other := q.receive(1, nil)
	require.Equal(t, []string{"b1"}, bodies(other), "a3 waits for a1 and a2")
	q.delete(out[0], other[0])
	q.free(out[1])
	out = q.receive(2, nil)
	require.Equal(t, []string{"a2", "a3"}, bodies(out))
	q.delete(out...)
	require.Equal(t, a3, send("a3"), "a repeat of a deleted message gets the first answer")
	q.awaitCounts("0", "0")
}

func testDeadLetters(t *testing.T, s sdk) {
	dead := s.create("dead", nil)
	policy := fmt.Sprintf(`{"deadLetterTargetArn": %q, "maxReceiveCount": 2}`, dead.attribute("QueueArn"))
	q := s.create("work", fields{"RedrivePolicy": policy})
	require.JSONEq(t, policy, q.attribute("RedrivePolicy"))
	require.Equal(t, []string{q.url}, dead.do("ListDeadLetterSourceQueues", nil).QueueURLs)

	id := q.do("SendMessage", entryOf("poison", tenMixed)).MessageID
	for _, count := range []string{"1", "2"} {
		m := q.receive(1, nil)[0]
		require.Equal(t, count, m.Attributes["ApproximateReceiveCount"])
		q.free(m)
	}
	eventually(t, "the third receive makes a dead letter", func() bool {
		require.Empty(t, q.do("ReceiveMessage", nil).Messages)
		return dead.attribute("ApproximateNumberOfMessages") == "1"
	})
	all := fields{"MessageAttributeNames": []string{"All"}}
	letter := dead.receive(1, all)[0]
	require.Equal(t, id, letter.MessageID)
	require.Equal(t, q.attribute("QueueArn"), letter.Attributes["DeadLetterQueueSourceArn"])
	requireAttributes(t, tenMixed, letter)
	dead.free(letter)
	dead.awaitCounts("1", "0")

	s.call("StartMessageMoveTask", fields{"SourceArn": dead.attribute("QueueArn")})
	require.Equal(t, 1, awaitTask(dead, "COMPLETED").ApproximateNumberOfMessagesMoved)
	back := q.receive(1, all)[0]
	require.Equal(t, "poison", back.Body)
	require.NotEqual(t, id, back.MessageID)
	requireAttributes(t, tenMixed, back)
	testCancel(t, dead, q)
}

// testCancel cancels a task that would take 100 s.
func testCancel(t *testing.T, dead, to queue) {
	for range 10 {
		dead.do("SendMessageBatch", batchOf("slow", strings.Split("0123456789", "")...))
	}
	dead.awaitCounts("100", "0")
	handle := dead.call("StartMessageMoveTask", fields{
		"SourceArn": dead.attribute("QueueArn"), "DestinationArn": to.attribute("QueueArn"),
		"MaxNumberOfMessagesPerSecond": 1,
	}).TaskHandle
	require.Equal(t, handle, awaitTask(dead, "RUNNING").TaskHandle)
	dead.call("CancelMessageMoveTask", fields{"TaskHandle": handle})
	moved := awaitTask(dead, "CANCELLED").ApproximateNumberOfMessagesMoved
	dead.awaitCounts(strconv.Itoa(100-moved), "0")
	to.awaitCounts(strconv.Itoa(moved), "1")
}

// awaitTask waits until the newest task of a source has a status.
func awaitTask(source queue, status string) (task moveTask) {
	source.t.Helper()
	arn := source.attribute("QueueArn")
	eventually(source.t, "the task is "+status, func() bool {
		tasks := source.call("ListMessageMoveTasks", fields{"SourceArn": arn}).Results
		require.Len(source.t, tasks, 1)
		task = tasks[0]
		return task.Status == status
	})
	require.Equal(source.t, arn, task.SourceArn)
	require.Positive(source.t, task.StartedTimestamp)
	return task
}
