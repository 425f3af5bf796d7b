package node

import (
	"context"
	"crypto/md5"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

const receiveCount = "ApproximateReceiveCount"

func TestSQS(t *testing.T) { fleettest.Run(t, testSQS) }

func testSQS(t *testing.T) {
	s := sqsFleet(t, func(c *Config) { c.SQS.FIFOPartitions = 3 })
	s.run("one connection", testSQSSharesAConnection)
	s.run("a stale handle touches no other lease", testSQSStaleHandles)
	s.run("long polls", testSQSLongPolls)
	s.run("attributes", testSQSAttributes)
	s.run("bodies", testSQSBodies)
	s.run("sizes", testSQSSizes)
	s.run("FIFO order", testSQSOrder)
	s.run("receives are counted", testSQSDeadLetters)
	s.run("partitions", testSQSPartitions)
	s.run("native clients", testSQSBesideNativeClients)
	s.run("queues", testSQSQueues)
	s.run("limits and priorities", testSQSDispatch)
	s.run("one rate for all partitions", testSQSGroupRate)
	s.run("move tasks", testSQSMoveTasks)
	s.run("a policy goes away", testSQSPolicyGoesAway)
	s.run("attributes follow the engine", testSQSAttributesFollowTheEngine)
	s.run("receives add up", testSQSReceivesAddUp)
	s.run("only a native group consumes", testSQSWithoutDefaultGroup)
}

func testSQSStaleHandles(s sqsClient) {
	for _, name := range []string{"stale", "stale.fifo"} {
		fifo := name != "stale"
		var ids []any
		if fifo {
			ids = []any{"MessageGroupId", "g"}
		}
		late := func(a sqsAnswer) {
			s.Helper()
			require.Equal(s, fifo, strings.HasSuffix(a.Message, "The receipt handle has expired."), a.Message)
			require.Equal(s, fifo, a.status != http.StatusOK)
		}
		remove := func(m sqsMessage) sqsAnswer {
			return s.other().try("DeleteMessage", members{"QueueUrl": name, "ReceiptHandle": m.ReceiptHandle})
		}
		s.create(name, map[bool]members{true: {"ContentBasedDeduplication": "true"}}[fifo])
		s.send(name, "m", ids...)
		once := s.receive(name, 1, "VisibilityTimeout", 0, "MaxNumberOfMessages", 10)
		require.Len(s, once, 1)
		a, b := once[0], s.other().receive(name, 1)[0]
		require.NotEqual(s, a.ReceiptHandle, b.ReceiptHandle)
		late(remove(a))
		late(s.hide(name, a, 300))
		late(s.hide(name, a, 0))
		s.counts(name, 0, 1, 0)
		require.Empty(s, s.poll(name))
		s.remove(name, b)
		s.counts(name, 0, 0, 0)

		// The newest handle hides nothing after its timeout. Only a standard queue lets it delete.
		s.send(name, "n", ids...)
		a = s.receive(name, 1, "VisibilityTimeout", 1)[0]
		s.counts(name, 1, 0, 0)
		late(s.hide(name, a, 300))
		a = s.receive(name, 1)[0]
		require.Equal(s, http.StatusOK, s.hide(name, a, 0).status)
		late(remove(a))
		s.counts(name, map[bool]int{true: 1}[fifo], 0, 0)
	}
}

func testSQSLongPolls(s sqsClient) {
	s.create("polls", nil)
	for _, s := range []sqsClient{s, s.other()} {
		ctx, leave := context.WithCancel(s.ctx)
		polled := s.pollLater(ctx, "polls")
		leave()
		<-polled
		s.waiting("polls", 0)
		s.send("polls", "m")
		m := s.receive("polls", 1)[0]
		require.Equal(s, "1", m.Attributes[receiveCount])

		polled = s.pollLater(s.ctx, "polls")
		s.hide("polls", m, 0)
		s.remove("polls", (<-polled).Messages[0])

		polled = s.pollLater(s.ctx, "polls")
		s.send("polls", "delayed", "DelaySeconds", 1)
		s.remove("polls", (<-polled).Messages[0])
	}
	polled := s.pollLater(s.ctx, "polls")
	s.other().call("DeleteQueue", "polls", nil)
	s.requireFault(<-polled, http.StatusBadRequest, "AWS.SimpleQueueService.NonExistentQueue")
}

func testSQSAttributes(s sqsClient) {
	s.create("attributes", members{"VisibilityTimeout": "0"})
	sent := s.send("attributes", "m", "MessageAttributes", members{
		"z":     members{"DataType": "String", "StringValue": "a\r\n<é>"},
		"foo.n": members{"DataType": "Number.java.lang.Long", "StringValue": "-1.50"},
		"foo.b": members{"DataType": "Binary.gz", "BinaryValue": []byte{0, 0xff}},
		"text":  members{"DataType": "Binary", "BinaryValue": []byte("abc")},
	}, "MessageSystemAttributes", members{"AWSTraceHeader": members{"DataType": "String", "StringValue": "Root=1"}})
	for _, s := range []sqsClient{s, s.other()} {
		m := s.receive("attributes", 1, "VisibilityTimeout", 0)[0]
		require.Equal(s, map[string]sqsAttribute{
			"z": {"String", "a\r\n<é>", ""}, "foo.n": {"Number.java.lang.Long", "-1.50", ""},
			"foo.b": {"Binary.gz", "", "AP8="}, "text": {"Binary", "", "YWJj"},
		}, m.MessageAttributes)
		require.Equal(s, sent.MD5OfMessageAttributes, m.MD5OfMessageAttributes)
		require.Equal(s, sent.MessageID, m.MessageID)
		require.Regexp(s, `^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`, m.MessageID)
		require.Equal(s, "Root=1", m.Attributes["AWSTraceHeader"])
		for pattern, want := range map[string]int{".*": 4, "foo.*": 2, "text": 1, "foo": 0} {
			m := s.receive("attributes", 1, "VisibilityTimeout", 0, "MessageAttributeNames", []string{pattern},
				"AttributeNames", []string{"SenderId"})[0]
			require.Len(s, m.MessageAttributes, want)
			require.Equal(s, want == 0, m.MD5OfMessageAttributes == "")
			require.Equal(s, want == 4, m.MD5OfMessageAttributes == sent.MD5OfMessageAttributes)
			require.Equal(s, map[string]string{"SenderId": "000000000000"}, m.Attributes)
		}
	}
}

func testSQSBodies(s sqsClient) {
	s.create("bodies", nil)
	for _, body := range []string{
		"x", " ", "\t\n\r\r\n", `<&>"' &amp; &#xd; &quot; &#34;`, "😀–", "é e\u0301", "\ufffd \u2028 \u0085 \x7f",
		strings.Repeat("😀", 1<<18),
	} {
		for _, s := range []sqsClient{s, s.other()} {
			sum := fmt.Sprintf("%x", md5.Sum([]byte(body)))
			require.Equal(s, sum, s.send("bodies", body).MD5OfMessageBody)
			m := s.other().receive("bodies", 1)[0]
			require.True(s, m.Body == body && m.MD5OfBody == sum, "%.40q came as %.40q, with %v", body, m.Body,
				m.Attributes)
		}
	}
}

func testSQSSizes(s sqsClient) {
	s.create("sizes.fifo", members{"ContentBasedDeduplication": "true"})
	// The batch has exactly 1 MiB, so its headers push it beyond one command.
	var want []string
	a := s.call("SendMessageBatch", "sizes.fifo", members{"Entries": entriesOf(8, func(i int) members {
		want = append(want, strings.Repeat(fmt.Sprint(i), 1<<17))
		return members{"MessageBody": want[i], "MessageGroupId": "g", "Id": want[i][:80]}
	})})
	require.Len(s, a.Successful, 8)
	got := s.receive("sizes.fifo", 8)
	require.True(s, fmt.Sprint(want) == fmt.Sprint(bodiesOf(got)), "the order has changed")

	s.create("sizes-dead", members{"MaximumMessageSize": "1024"})
	s.create("sizes", redriveTo("sizes-dead", 1))
	large := members{"DataType": "String", "StringValue": strings.Repeat("v", 1<<20-len("xaString"))}
	sent := s.send("sizes", "x", "MessageAttributes", members{"a": large})
	s.hide("sizes", s.receive("sizes", 1)[0], 0)
	require.Empty(s, s.poll("sizes"))
	require.Equal(s, sent.MD5OfMessageAttributes, s.receive("sizes-dead", 1)[0].MD5OfMessageAttributes)

	for _, s := range []sqsClient{s, s.other()} {
		a = s.call("SendMessageBatch", "sizes-dead", members{"Entries": entriesOf(3, func(i int) members {
			return members{"MessageBody": []string{strings.Repeat("x", 1025), strings.Repeat("x", 1024), "\x00"}[i]}
		})})
		require.Equal(s, "e1", a.Successful[0].ID)
		require.Equal(s, sqsEntry{ID: "e0", Code: "InvalidParameterValue", Message: "One or more parameters cannot " +
			"be validated. Reason: Message must be shorter than 1024 bytes."}, a.Failed[0])
		require.Equal(s, "InvalidMessageContents", a.Failed[1].Code)
		handles := []string{s.receive("sizes-dead", 1)[0].ReceiptHandle, "nonsense"}
		for _, action := range []string{"ChangeMessageVisibilityBatch", "DeleteMessageBatch"} {
			a = s.call(action, "sizes-dead", members{"Entries": entriesOf(2, func(i int) members {
				return members{"ReceiptHandle": handles[i], "VisibilityTimeout": 600}
			})})
			require.Equal(s, "e0 e1 ReceiptHandleIsInvalid", a.Successful[0].ID+" "+a.Failed[0].ID+" "+a.Failed[0].Code)
		}
		a = s.call("ChangeMessageVisibilityBatch", "sizes-dead",
			members{"Entries": []members{{"Id": "deleted", "ReceiptHandle": handles[0], "VisibilityTimeout": 0}}})
		require.Equal(s, "ReceiptHandleIsInvalid", a.Failed[0].Code)
	}
	s.counts("sizes-dead", 0, 1, 0)
}

func testSQSOrder(s sqsClient) {
	const q = "order.fifo"
	s.create(q, members{"ContentBasedDeduplication": "true"})
	for _, body := range []string{"a1", "b1", "a2", "a3"} {
		s.send(q, body, "MessageGroupId", body[:1])
	}
	s.counts(q, 4, 0, 0)
	got := s.receive(q, 4, "ReceiveRequestAttemptId", "try")
	require.Equal(s, []string{"a1", "a2", "a3", "b1"}, bodiesOf(got))
	require.Regexp(s, `^[0-9]{20}$`, got[0].Attributes["SequenceNumber"])
	require.Less(s, got[0].Attributes["SequenceNumber"], got[1].Attributes["SequenceNumber"])
	require.Equal(s, got, s.poll(q, "ReceiveRequestAttemptId", "try"))
	s.send(q, "a4", "MessageGroupId", "a")

	s.hide(q, got[0], 0)
	s.hide(q, got[2], 0)
	first := s.receive(q, 1, "MaxNumberOfMessages", 10, "ReceiveRequestAttemptId", "try")
	require.Equal(s, []string{"a1"}, bodiesOf(first))
	s.remove(q, first...)
	require.Empty(s, s.poll(q))
	s.hide(q, got[1], 0)
	require.Equal(s, []string{"a2", "a3", "a4"}, bodiesOf(s.receive(q, 3)))
}

func testSQSDeadLetters(s sqsClient) {
	s.create("letters-dead", nil)
	s.create("letters", nil)
	sent := s.send("letters", "m", "MessageAttributes", members{"n": members{"DataType": "Number", "StringValue": "1"}})
	var m sqsMessage
	fail := func(from, to int) {
		for count := from; count <= to; count++ {
			m = s.receive("letters", 1)[0]
			require.Equal(s, fmt.Sprint(count), m.Attributes[receiveCount])
			s.hide("letters", m, 0)
			s = s.other()
		}
	}
	fail(1, 7) // Without a RedrivePolicy no number of receives ends a message.
	s.configure("letters", redriveTo("letters-dead", 9))
	fail(8, 9)
	s.counts("letters", 1, 0, 0)
	require.Empty(s, s.poll("letters-dead"))
	require.Empty(s, s.poll("letters"))
	dead := s.receive("letters-dead", 1)[0]
	s.counts("letters", 0, 0, 0)
	require.Equal(s, []string{sent.MessageID, sent.MD5OfMessageAttributes, m.Attributes["SentTimestamp"], "10"},
		[]string{dead.MessageID, dead.MD5OfMessageAttributes, dead.Attributes["SentTimestamp"],
			dead.Attributes[receiveCount]})
	require.Equal(s, "arn:aws:sqs:us-east-1:000000000000:letters", dead.Attributes["DeadLetterQueueSourceArn"])
	require.Equal(s, []string{s.base() + "/000000000000/letters"},
		s.call("ListDeadLetterSourceQueues", "letters-dead", nil).QueueURLs)

	// A delete after the last timeout still counts.
	s.configure("letters", redriveTo("letters-dead", 1))
	s.send("letters", "late")
	m = s.receive("letters", 1, "VisibilityTimeout", 1)[0]
	s.counts("letters", 1, 0, 0)
	s.remove("letters", m)
	require.Empty(s, s.poll("letters"))
	s.counts("letters", 0, 0, 0)
	s.counts("letters-dead", 0, 1, 0)
}

func testSQSPartitions(s sqsClient) {
	const q = "parts.fifo"
	s.create(q, members{"DeduplicationScope": "messageGroup"})
	described, err := s.c.DescribeQueue(s.ctx, q)
	require.NoError(s, err)
	require.Len(s, described.Partitions, 3)
	batch := members{"Entries": entriesOf(10, func(i int) members {
		return members{
			"MessageBody": fmt.Sprint(i), "MessageGroupId": fmt.Sprint(i % 5),
			"MessageDeduplicationId": fmt.Sprint(i / 5)}
	})}
	sent := s.call("SendMessageBatch", q, batch).Successful
	require.Equal(s, sent, s.other().call("SendMessageBatch", q, batch).Successful)
	s.counts(q, 10, 0, 0)
	var got []sqsMessage
	for seen := map[string]int{}; len(got) < 10; {
		more := s.receive(q, 1, "MaxNumberOfMessages", 10)
		for _, m := range more {
			group := m.Attributes["MessageGroupId"]
			i := int(group[0]-'0') + 5*seen[group]
			require.Equal(s, []string{fmt.Sprint(i), sent[i].MessageID}, []string{m.Body, m.MessageID})
			seen[group]++
		}
		got = append(got, more...)
		require.Len(s,
			s.other().call("DeleteMessageBatch", q, members{"Entries": entriesOf(len(more), func(i int) members {
				return members{"ReceiptHandle": more[i].ReceiptHandle}
			})}).Successful, len(more))
	}
	s.counts(q, 0, 0, 0)
	s.configure(q, members{"VisibilityTimeout": "7"})
	described, err = s.c.DescribeQueue(s.ctx, q)
	require.NoError(s, err)
	for _, g := range described.Groups[0].Partitions {
		require.True(s, g.Config.LeaseMs == 7000 && g.Config.KeyBatches && g.Config.UnlimitedAttempts, "%v", g.Config)
	}
	s.requireFault(s.try("SetQueueAttributes",
		members{"QueueUrl": q, "Attributes": members{"DeduplicationScope": "queue"}}), 400, "InvalidAttributeValue")
}

func testSQSBesideNativeClients(s sqsClient) {
	s.create("native", nil)
	_, err := s.c.Publish(s.ctx, "native", client.Message{Body: []byte{0xff, 0}, Headers: []client.Header{
		{Name: "text", Value: []byte("a")}, {Name: "text", Value: []byte("b")}, {Name: "bytes", Value: []byte{0}},
		{Name: "no name for SQS", Value: []byte("c")}, {Name: "sqs:type:text", Value: []byte("Number")},
		{Name: "empty"},
	}})
	require.NoError(s, err)
	m := s.other().receive("native", 1)[0]
	require.Equal(s, "/wA=", m.Body)
	require.Equal(s, fmt.Sprintf("%x", md5.Sum([]byte("/wA="))), m.MD5OfBody)
	require.Equal(s, map[string]sqsAttribute{
		"text": {"String", "a", ""}, "bytes": {"Binary", "", "AA=="}, "tierq-body-encoding": {"String", "base64", ""},
	}, m.MessageAttributes)
	s.remove("native", m)

	// A default group that a native receive makes anew has the queue's policy.
	require.NoError(s, s.c.DeleteGroup(s.ctx, "native", "$default"))
	s.send("native", "hello", "MessageGroupId", "k",
		"MessageAttributes", members{"a": members{"DataType": "String", "StringValue": "b"}})
	for found := false; !found; {
		got, err := s.c.Receive(s.ctx, "native", "", client.ReceiveOptions{Wait: time.Second})
		require.NoError(s, err)
		if found = len(got) > 0 && string(got[0].Body) == "hello"; found {
			require.Equal(s, "k", string(got[0].Key))
			require.Equal(s, "a=b", got[0].Headers[1].Name+"="+string(got[0].Headers[1].Value))
		}
	}
	q, err := s.c.DescribeQueue(s.ctx, "native")
	require.NoError(s, err)
	require.True(s, q.Groups[0].Config.UnlimitedAttempts && q.Groups[0].Config.Fair, "%v", q.Groups[0].Config)

	_, err = s.c.PauseQueue(s.ctx, "native")
	require.NoError(s, err)
	s.send("native", "paused")
	s.configure("native", members{"MessageRetentionPeriod": "600"})
	require.Empty(s, s.poll("native"))

	s.queue("native.spread", 2, &tierqv1.QueueOptions{})
	s.call("SendMessageBatch", "native.spread", members{"Entries": entriesOf(10, func(i int) members {
		return map[bool]members{true: {"MessageGroupId": fmt.Sprint(i)}}[i > 1]
	})})
	s.remove("native.spread", s.other().receive("native.spread", 10)...)
	s.counts("native.spread", 0, 0, 0)
}

func testSQSQueues(s sqsClient) {
	attributes := members{"VisibilityTimeout": "0", "MessageRetentionPeriod": "60", "KmsMasterKeyId": "key"}
	in := members{"QueueName": "list-a", "Attributes": attributes, "Tags": members{"a": "1", "b": ""}}
	url := s.call("CreateQueue", "", in).QueueURL
	require.Equal(s, url, s.call("CreateQueue", "", in).QueueURL)
	s.create("list-b", nil)
	page := s.call("ListQueues", "", members{"QueueNamePrefix": "list-", "MaxResults": 1})
	require.Equal(s, []string{url}, page.QueueURLs)
	page = s.other().call("ListQueues", "",
		members{"QueueNamePrefix": "list-", "MaxResults": 1, "NextToken": page.NextToken})
	require.Equal(s, []string{s.other().base() + "/000000000000/list-b"}, page.QueueURLs)
	require.Empty(s, page.NextToken)

	// Changes of labels at both hosts at once lose nothing.
	done := make(chan sqsAnswer)
	for i := range 4 {
		s = s.other()
		r := s.request(s.ctx, "TagQueue",
			s.encode("TagQueue", members{"QueueUrl": url, "Tags": members{fmt.Sprint(i): "x"}}))
		go func(s sqsClient) { a, _ := s.do(r); done <- a }(s)
	}
	for range 4 {
		require.Equal(s, http.StatusOK, (<-done).status)
	}
	s.call("UntagQueue", url, members{"TagKeys": []string{"a", "0"}})
	require.Equal(s, map[string]string{"b": "", "1": "x", "2": "x", "3": "x"},
		s.other().call("ListQueueTags", url, nil).Tags)

	grant := members{"Label": "l", "AWSAccountIds": []string{"123456789012"}, "Actions": []string{"SendMessage"}}
	all := members{"AttributeNames": []string{"All"}}
	s.call("AddPermission", url, grant)
	got := s.other().call("GetQueueAttributes", url, all).Attributes
	for name, value := range with(attributes, "SqsManagedSseEnabled", "false", "DelaySeconds", "0") {
		require.Equal(s, value, got[name], name)
	}
	require.Contains(s, got["Policy"], `"Principal":{"AWS":"arn:aws:iam::123456789012:root"}`)
	s.call("RemovePermission", url, grant)
	require.NotContains(s, s.call("GetQueueAttributes", url, all).Attributes, "Policy")
}

// The fleet's clock is moved, so the cases run one after the other.
func TestSQSOverTime(t *testing.T) { fleettest.Run(t, testSQSOverTime) }

func testSQSOverTime(t *testing.T) {
	var ahead atomic.Int64
	s := sqsFleet(t,
		func(c *Config) { c.SQS.FIFOPartitions = 3 },
		func(c *Config) { c.wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) } })
	clocks := lifeQueue{adminFleet: &adminFleet{t: t, d: s.d, ctx: s.ctx}, ahead: &ahead}
	pass := func(seconds int) { clocks.pass(time.Duration(seconds) * time.Second) }
	testSQSDedupAndPurge(s, pass)
	testSQSRetention(s, pass)
	testSQSLongerRetention(s, pass)
	testSQSDelayOfStoredMessages(s, pass)
}

func testSQSDedupAndPurge(s sqsClient, pass func(seconds int)) {
	const q = "dedup.fifo"
	s.create(q, nil)
	send := func(s sqsClient, body, group string) sqsEntry {
		return s.send(q, body, "MessageGroupId", group, "MessageDeduplicationId", "X")
	}
	first := send(s, "one", "g")
	s.remove(q, s.receive(q, 1)...)
	pass(200)
	again := send(s.other(), "two", "h")
	require.Equal(s, first.MessageID+first.SequenceNumber, again.MessageID+again.SequenceNumber)
	require.Equal(s, fmt.Sprintf("%x", md5.Sum([]byte("two"))), again.MD5OfMessageBody)
	s.counts(q, 0, 0, 0)
	pass(101)
	require.Greater(s, send(s, "three", "g").SequenceNumber, first.SequenceNumber)

	held := s.receive(q, 1)[0]
	s.configure(q, members{"DelaySeconds": "900"})
	s.send(q, "delayed", "MessageGroupId", "d", "MessageDeduplicationId", "D")
	s.counts(q, 0, 1, 1)
	s.configure(q, members{"DelaySeconds": "0"})
	s.call("PurgeQueue", q, nil)
	send(s.other(), "four", "g")
	s.remove(q, held)
	s.counts(q, 1, 0, 0)
	s.hide(q, s.receive(q, 1)[0], 0)
	m := s.receive(q, 1)[0]
	require.Equal(s, "four 2 X", m.Body+" "+m.Attributes[receiveCount]+" "+m.Attributes["MessageDeduplicationId"])
	pass(61)
	s.other().call("PurgeQueue", q, nil)
	s.counts(q, 0, 0, 0)
}

// Each step leaves 200 s to a slow machine.
func testSQSRetention(s sqsClient, pass func(seconds int)) {
	for _, suffix := range []string{"", ".fifo"} {
		attributes, ids := members{"MessageRetentionPeriod": "1000"}, []any{"MessageGroupId", "g"}
		if suffix != "" {
			attributes["ContentBasedDeduplication"] = "true"
		}
		dead := s.create("kept-dead"+suffix, attributes)
		q := s.create("kept"+suffix,
			with(attributes, "RedrivePolicy", redriveTo("kept-dead"+suffix, 1)["RedrivePolicy"]))
		s.send(q, "moved", ids...)
		pass(600)
		s.hide(q, s.receive(q, 1)[0], 0)
		require.Empty(s, s.poll(q))
		s.counts(dead, 1, 0, 0)
		s.send(q, "leased", ids...)
		leased := s.receive(q, 1)[0]
		pass(600)
		if suffix == "" { // The age counts from the first send.
			require.Empty(s, s.poll(dead, "WaitTimeSeconds", 1))
		} else {
			s.remove(dead, s.receive(dead, 1)...)
		}
		s.counts(dead, 0, 0, 0)

		s.send(q, "younger", ids...)
		pass(600)
		s.hide(q, leased, 0)
		younger := s.receive(q, 1, "MaxNumberOfMessages", 10)
		require.Equal(s, []string{"younger"}, bodiesOf(younger))
		s.remove(q, younger...)
		s.configure(q, members{"DelaySeconds": "900"})
		s.send(q, "delayed", ids...)
		pass(600)
		pass(600)
		require.Empty(s, s.poll(q))
		s.counts(q, 0, 0, 0)
	}
}

func testSQSMoveTasks(s sqsClient) {
	const arn = "arn:aws:sqs:eu-west-1:123456789012:"
	s.create("tasks-dead", nil)
	s.create("tasks", redriveTo("tasks-dead", 1))
	source := members{"SourceArn": arn + "tasks-dead"}
	awaitStatus := func(status string) {
		fleettest.Await(s, func() bool {
			a, _ := s.do(s.request(s.ctx, "ListMessageMoveTasks", s.encode("ListMessageMoveTasks", source)))
			return len(a.Results) == 1 && a.Results[0].Status == status
		})
	}
	sent := s.send("tasks", "m", "MessageAttributes", members{"n": members{"DataType": "Number", "StringValue": "1"}})
	m := s.receive("tasks", 1)[0]
	for range 2 {
		s = s.other()
		s.hide("tasks", m, 0)
		require.Empty(s, s.poll("tasks"))
		s.counts("tasks-dead", 1, 0, 0)
		s.call("StartMessageMoveTask", "", source)
		moved := s.receive("tasks", 1)[0]
		require.NotEqual(s, m.MessageID, moved.MessageID)
		require.Equal(s, sent.MD5OfMessageAttributes, moved.MD5OfMessageAttributes)
		require.Equal(s, "1", moved.Attributes[receiveCount]+moved.Attributes["DeadLetterQueueSourceArn"])
		awaitStatus("COMPLETED")
		m = moved
	}

	for range 30 { // enough for five minutes
		s.call("SendMessageBatch", "tasks-dead", members{"Entries": entriesOf(10, func(int) members { return nil })})
	}
	slow := with(source, "DestinationArn", arn+"tasks", "MaxNumberOfMessagesPerSecond", 1)
	handle := members{"TaskHandle": s.call("StartMessageMoveTask", "", slow).TaskHandle}
	require.Equal(s, handle["TaskHandle"], s.other().call("ListMessageMoveTasks", "", source).Results[0].TaskHandle)
	for _, s := range []sqsClient{s, s.other()} {
		a := s.try("StartMessageMoveTask", slow)
		s.requireFault(a, http.StatusBadRequest, "InvalidParameterValue")
		require.Contains(s, a.Message, "There is already a task running.")
	}
	s.call("CancelMessageMoveTask", "", handle)
	awaitStatus("CANCELLED")
	s.requireFault(s.try("CancelMessageMoveTask", handle), http.StatusNotFound, "ResourceNotFoundException")
}
