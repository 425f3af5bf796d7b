package node

import (
	"fmt"

	"github.com/stretchr/testify/require"
)

// Each step leaves 200 s to a slow machine.
func testSQSLongerRetention(s sqsClient, pass func(seconds int)) {
	const q = "saved.fifo"
	s.create(q, members{
		"MessageRetentionPeriod": "300", "ContentBasedDeduplication": "true", "DeduplicationScope": "messageGroup"})
	s.call("SendMessageBatch", q, members{"Entries": entriesOf(10, func(i int) members {
		return members{"MessageGroupId": fmt.Sprint(i)}
	})})
	s.configure(q, members{"MessageRetentionPeriod": "1000"})
	for _, n := range s.d.Nodes[:2] {
		of, _ := n.member.View().Queue("", q)
		require.Len(s, of.Shards, 3)
		n.member.AwaitOptions(s.ctx, of)
	}
	pass(600)
	s.other().receive(q, 10, "VisibilityTimeout", 0, "MaxNumberOfMessages", 10)
	s.counts(q, 10, 0, 0)
	pass(600)
	s.counts(q, 0, 0, 0)
}

func testSQSDelayOfStoredMessages(s sqsClient, pass func(seconds int)) {
	const q = "redelayed.fifo"
	s.create(q, members{"DelaySeconds": "900", "ContentBasedDeduplication": "true"})
	s.send(q, "a", "MessageGroupId", "g")
	s.configure(q, members{"DelaySeconds": "0"})
	s.send(q, "b", "MessageGroupId", "g")
	got := s.receive(q, 1)
	s.remove(q, got...)
	got = append(got, s.receive(q, 1)...)
	require.Equal(s, []string{"a", "b"}, bodiesOf(got))
	s.remove(q, got[1])

	s.send(q, "c", "MessageGroupId", "g")
	s.configure(q, members{"DelaySeconds": "500"})
	pass(300)
	require.Empty(s, s.other().poll(q, "WaitTimeSeconds", 1))
	pass(300)
	require.Equal(s, "1", s.receive(q, 1)[0].Attributes[receiveCount])
}
