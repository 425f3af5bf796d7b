//go:build linux && clients

package clients

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func batchOf(body string, ids ...string) fields {
	entries := []fields{}
	for _, id := range ids {
		entries = append(entries, fields{"Id": id, "MessageBody": body})
	}
	return fields{"Entries": entries}
}

// testRefusals checks that a program can tell the errors apart, by their types and by the codes of Query.
func testRefusals(t *testing.T, s sdk) {
	const old = "AWS.SimpleQueueService."
	q := s.create("refusals", fields{"VisibilityTimeout": "40"})
	q.do("PurgeQueue", nil)
	var eleven []string
	for id := range 11 {
		eleven = append(eleven, strconv.Itoa(id))
	}
	for _, c := range []struct {
		action     string
		input      fields
		kind, code string
	}{
		{"PurgeQueue", q.with(nil), "PurgeQueueInProgress", old + "PurgeQueueInProgress"},
		{"GetQueueUrl", fields{"QueueName": "absent"}, "QueueDoesNotExist", old + "NonExistentQueue"},
		{"SendMessage", fields{"QueueUrl": q.url + "-absent", "MessageBody": "x"},
			"QueueDoesNotExist", old + "NonExistentQueue"},
		{"CreateQueue", fields{"QueueName": "refusals", "Attributes": fields{"VisibilityTimeout": "41"}},
			"QueueNameExists", "QueueAlreadyExists"},
		{"DeleteMessage", q.with(fields{"ReceiptHandle": "bad"}), "ReceiptHandleIsInvalid", "ReceiptHandleIsInvalid"},
		{"SendMessageBatch", q.with(batchOf("x")), "EmptyBatchRequest", old + "EmptyBatchRequest"},
		{"SendMessageBatch", q.with(batchOf("x", eleven...)),
			"TooManyEntriesInBatchRequest", old + "TooManyEntriesInBatchRequest"},
		{"SendMessageBatch", q.with(batchOf("x", "a", "a")),
			"BatchEntryIdsNotDistinct", old + "BatchEntryIdsNotDistinct"},
		{"SendMessageBatch", q.with(batchOf("x", "a.b")), "InvalidBatchEntryId", old + "InvalidBatchEntryId"},
		{"SendMessageBatch", q.with(batchOf(strings.Repeat("x", 1<<19+1), "a", "b")),
			"BatchRequestTooLong", old + "BatchRequestTooLong"},
		{"GetQueueAttributes", q.with(fields{"AttributeNames": []string{"Colour"}}),
			"InvalidAttributeName", "InvalidAttributeName"},
		{"SendMessage", q.with(entryOf("\x01", nil)), "InvalidMessageContents", "InvalidMessageContents"},
		{"StartMessageMoveTask", fields{"SourceArn": q.attribute("QueueArn") + "-absent"},
			"ResourceNotFoundException", "ResourceNotFoundException"},
		{"SendMessage", q.with(fields{"MessageBody": "x", "DelaySeconds": 901}), "", "InvalidParameterValue"},
		{"SendMessage", q.with(entryOf("x", attributes{"empty": text("String", "")})), "", "InvalidParameterValue"},
	} {
		a := s.try(c.action, c.input)
		assert.Equal(t, []string{c.kind, c.code}, []string{a.Type, a.Code}, "%s: %s", c.action, a.Error)
	}
	assert.Empty(t, q.do("ReceiveMessage", nil).Messages, "a refused send stores nothing")
}
