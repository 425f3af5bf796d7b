package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// sqsKinds has the status and the Query code of each shape.
var sqsKinds = func() map[string]string {
	kinds := map[string]string{
		"QueueDoesNotExist":                 "400 AWS.SimpleQueueService.NonExistentQueue",
		"QueueNameExists":                   "400 QueueAlreadyExists",
		"PurgeQueueInProgress":              "403 AWS.SimpleQueueService.PurgeQueueInProgress",
		"InvalidParameterValueException":    "400 InvalidParameterValue",
		"MissingRequiredParameterException": "400 MissingParameter",
	}
	for _, shape := range []string{"QueueDeletedRecently", "TooManyEntriesInBatchRequest", "EmptyBatchRequest",
		"BatchEntryIdsNotDistinct", "InvalidBatchEntryId", "BatchRequestTooLong"} {
		kinds[shape] = "400 AWS.SimpleQueueService." + shape
	}
	for shape, status := range map[string]string{
		"OverLimit": "403", "ReceiptHandleIsInvalid": "404", "InvalidAttributeName": "400", "InvalidAction": "400",
		"InvalidAttributeValue": "400", "InvalidMessageContents": "400", "ResourceNotFoundException": "404",
		"RequestThrottled": "403", "InvalidAddress": "404",
	} {
		kinds[shape] = status + " " + shape
	}
	return kinds
}()

type sqsFault struct {
	action, queue string
	in            members
	shape, text   string
}

const (
	sqsInvalid = "InvalidParameterValueException"
	sqsMissing = "MissingRequiredParameterException"
)

func sqsQueueFaults() []sqsFault {
	create := func(name string, attributes members) members {
		return members{"QueueName": name, "Attributes": with(attributes)}
	}
	set := func(name, value string) members { return members{"Attributes": members{name: value}} }
	grant := members{"Label": "l", "AWSAccountIds": []string{"123456789012"}, "Actions": []string{"SendMessage"}}
	task := func(from, to string) members {
		return members{"SourceArn": "arn:aws:sqs:r:1:" + from, "DestinationArn": "arn:aws:sqs:r:1:" + to}
	}
	tags := members{}
	for i := range 51 {
		tags[fmt.Sprint(i)] = ""
	}
	return []sqsFault{
		{"Fly", "q", nil, "InvalidAction", "The action Fly is not valid for this endpoint."},
		{"GetQueueUrl", "", create("none", nil), "QueueDoesNotExist", "The specified queue does not exist"},
		{"DeleteQueue", "none", nil, "QueueDoesNotExist", ""},
		{"DeleteQueue", "https://", nil, "InvalidAddress", ""},
		{"DeleteQueue", "", nil, sqsMissing, "QueueUrl"},
		{"CreateQueue", "", create("q", members{"DelaySeconds": "1"}), "QueueNameExists", "attribute DelaySeconds"},
		{"CreateQueue", "", create("q", members{"VisibilityTimeout": "1"}), "QueueNameExists", "VisibilityTimeout"},
		{"CreateQueue", "", create("gone", nil), "QueueDeletedRecently", "You must wait 60 seconds"},
		{"CreateQueue", "", create("a b", nil), sqsInvalid, "1 to 80 in length"},
		{"CreateQueue", "", create("new.fifo", nil), sqsInvalid, ""},
		{"CreateQueue", "", create("new", members{"FifoQueue": "true"}), sqsInvalid, ".fifo suffix"},
		{"CreateQueue", "", create("new", members{"FifoQueue": "false"}), "InvalidAttributeName",
			"Attribute FifoQueue."},
		{"CreateQueue", "", create("new", redriveTo("none", 1)), sqsInvalid, "does not exist"},
		{"CreateQueue", "", create("new", redriveTo("q.fifo", 1)), sqsInvalid, "same type"},
		{"CreateQueue", "", create("new", redriveTo("full", 1)), sqsInvalid, "RedriveAllowPolicy"},
		{"CreateQueue", "", create("new", redriveTo("q", 1001)), sqsInvalid, "from 1 to 1000"},
		{"PurgeQueue", "dead", nil, "PurgeQueueInProgress", "on dead is allowed every 60 seconds."},
		{"GetQueueAttributes", "q", members{"AttributeNames": []string{"X"}}, "InvalidAttributeName", "Attribute X."},
		{"SetQueueAttributes", "q", set("QueueArn", "x"), "InvalidAttributeName", "Unknown Attribute QueueArn."},
		{"SetQueueAttributes", "q", set("DeduplicationScope", "queue"), "InvalidAttributeName", "only when FifoQueue"},
		{"SetQueueAttributes", "q", set("VisibilityTimeout", "43201"), "InvalidAttributeValue", "VisibilityTimeout"},
		{"SetQueueAttributes", "q", set("Policy", "{"), "InvalidAttributeValue", "Policy"},
		{"SetQueueAttributes", "q.fifo", set("FifoQueue", "false"), "InvalidAttributeValue", "Modifying queue type"},
		// No ring of dead-letter queues.
		{"SetQueueAttributes", "q", members{"Attributes": redriveTo("q", 1)}, sqsInvalid, "its own"},
		{"SetQueueAttributes", "dead", members{"Attributes": redriveTo("q", 1)}, sqsInvalid, "dead -> q -> dead"},
		{"ListQueues", "", members{"MaxResults": 1001}, sqsInvalid, "MaxResults"},
		{"TagQueue", "q", members{"Tags": tags}, sqsInvalid, "at most 50"},
		{"AddPermission", "dead", grant, sqsInvalid, "Value l for parameter Label is invalid. Reason: Already exists."},
		{"AddPermission", "q", with(grant, "Actions", strings.Split("********", "")), "OverLimit", "8 Actions"},
		{"RemovePermission", "q", grant, sqsInvalid, "can't find label."},
		{"StartMessageMoveTask", "", task("none", "q"), "ResourceNotFoundException", "the SourceArn parameter doesn't"},
		{"StartMessageMoveTask", "", task("dead", "none"), "ResourceNotFoundException", "the DestinationArn parameter"},
		{"StartMessageMoveTask", "", task("q", "dead"), sqsInvalid, "must be configured as a Dead Letter Queue."},
		{"StartMessageMoveTask", "", task("dead", "q.fifo"), sqsInvalid, "of the source's type"},
		{"StartMessageMoveTask", "", with(task("dead", "q"), "MaxNumberOfMessagesPerSecond", 501), sqsInvalid,
			"and 500"},
		{"ListMessageMoveTasks", "", task("none", ""), "ResourceNotFoundException", "SourceArn"},
		{"CancelMessageMoveTask", "", members{"TaskHandle": "x"}, sqsInvalid, "parameter TaskHandle is invalid."},
	}
}

func sqsMessageFaults() []sqsFault {
	body := members{"MessageBody": "x"}
	fifo := with(body, "MessageGroupId", "g", "MessageDeduplicationId", "d")
	attribute := func(name, dataType, value string) members {
		return with(body, "MessageAttributes", members{name: members{"DataType": dataType, "StringValue": value}})
	}
	batch := func(n int, entry members) members {
		return members{"Entries": entriesOf(n, func(int) members { return entry })}
	}
	faults := []sqsFault{
		{"SendMessage", "none", body, "QueueDoesNotExist", ""},
		{"SendMessage", "full", body, "RequestThrottled", "QUEUE_FULL"},
		{"SendMessageBatch", "full", batch(2, nil), "RequestThrottled", "QUEUE_FULL"},
		{"SendMessage", "q", nil, sqsMissing, "The request must contain the parameter MessageBody."},
		{"SendMessage", "q", members{"MessageBody": strings.Repeat("x", 1<<20+1)}, sqsInvalid, "than 1048576 bytes."},
		{"SendMessage", "q", with(body, "DelaySeconds", 901), sqsInvalid, "DelaySeconds"},
		{"SendMessage", "q", fifo, sqsInvalid, "not valid for this queue type"},
		{"SendMessage", "q", with(body, "MessageGroupId", "a b"), sqsInvalid, "1 to 128 in length."},
		{"SendMessage", "q", attribute("a", "String", ""), sqsInvalid, "'a' must contain a non-empty value"},
		{"SendMessage", "q", attribute("a", "String", "\x01"), sqsInvalid, "only these characters"},
		{"SendMessage", "q", attribute("a", "Number", "x"), sqsInvalid, "to a number"},
		{"SendMessage", "q", attribute("a", "Text", "x"), sqsInvalid, "DataType"},
		{"SendMessage", "q", attribute("AWS.a", "String", "x"), sqsInvalid, "have a name"},
		{"SendMessage", "q", attribute("tierq-dead-queue", "String", "x"), sqsInvalid, "have a name"},
		{"SendMessage", "q.fifo", body, sqsMissing, "MessageGroupId."},
		{"SendMessage", "q.fifo", with(body, "MessageGroupId", "g"), sqsInvalid, "ContentBasedDeduplication enabled"},
		{"SendMessage", "q.fifo", with(fifo, "DelaySeconds", 2), sqsInvalid, "not valid for this queue type."},
		{"SendMessageBatch", "q.fifo", batch(1, nil), sqsInvalid, "must contain the parameter MessageGroupId."},
		{"SendMessageBatch", "q", batch(2, with(attribute("a", "String", "b"), "MessageBody",
			strings.Repeat("x", 1<<19-7))), "BatchRequestTooLong", "You have sent 1048578 bytes."},
		{"ReceiveMessage", "q", members{"WaitTimeSeconds": 21}, sqsInvalid, "Must be >= 0 and <= 20, if provided."},
		{"ReceiveMessage", "q", members{"MaxNumberOfMessages": 11}, sqsInvalid, "between 1 and 10, if provided."},
		{"ReceiveMessage", "q", members{"VisibilityTimeout": 1 << 62}, sqsInvalid, "VisibilityTimeout"},
		{"ReceiveMessage", "busy", nil, "OverLimit", "in flight"},
		{"DeleteMessage", "q", members{"ReceiptHandle": "X"}, "ReceiptHandleIsInvalid", `handle "X" is not a valid`},
	}
	for _, text := range []string{"\x00", "\x01", "\x0b", "\x1f", "\ufffe", "\uffff"} {
		faults = append(faults,
			sqsFault{"SendMessage", "q", members{"MessageBody": text}, "InvalidMessageContents", ""})
	}
	for _, action := range []string{"SendMessageBatch", "DeleteMessageBatch", "ChangeMessageVisibilityBatch"} {
		faults = append(faults,
			sqsFault{action, "q", nil, "EmptyBatchRequest", ""},
			sqsFault{action, "q", batch(11, nil), "TooManyEntriesInBatchRequest", "are 10. You have sent 11."},
			sqsFault{action, "q", batch(2, members{"Id": "a"}), "BatchEntryIdsNotDistinct", ""})
		for _, id := range []string{"", "a.b", "a b", strings.Repeat("a", 81)} {
			faults = append(faults,
				sqsFault{action, "q", batch(1, members{"Id": id}), "InvalidBatchEntryId", "80 letters"})
		}
	}
	return faults
}

// prepareFaults creates the queues that the tables name, and returns the faults that need a handle.
func (s sqsClient) prepareFaults() []sqsFault {
	s.create("dead", nil)
	s.create("q", redriveTo("dead", 1))
	s.create("q.fifo", nil)
	s.call("DeleteQueue", s.create("gone", nil), nil)
	s.call("PurgeQueue", "dead", nil)
	s.call("AddPermission", "dead",
		members{"Label": "l", "AWSAccountIds": []string{"123456789012"}, "Actions": []string{"*"}})
	s.queue("full", 1, &tierqv1.QueueOptions{MaxMessages: 1})
	s.send("full", "x")
	s.configure("full", members{"RedriveAllowPolicy": `{"redrivePermission":"denyAll"}`})
	s.queue("busy", 1, nil)
	_, err := s.c.CreateGroup(s.ctx,
		&tierqv1.CreateGroupRequest{Queue: "busy", Name: "$default", Config: &tierqv1.GroupConfig{MaxInFlight: 1}})
	require.NoError(s, err)
	for range 3 {
		s.send("busy", "x")
	}
	deleted := s.receive("busy", 1)[0]
	s.remove("busy", deleted, deleted)
	held := members{"ReceiptHandle": s.receive("busy", 1)[0].ReceiptHandle}
	return []sqsFault{
		{"DeleteMessage", "q", held, "ReceiptHandleIsInvalid", ""},
		{"DeleteMessage", "full", held, "ReceiptHandleIsInvalid", ""},
		{"ChangeMessageVisibility", "busy", held, sqsMissing, "VisibilityTimeout"},
		{"ChangeMessageVisibility", "busy", with(held, "VisibilityTimeout", 43201), sqsInvalid, "<= 43200"},
		{"ChangeMessageVisibility", "busy", members{"ReceiptHandle": deleted.ReceiptHandle, "VisibilityTimeout": 1},
			sqsInvalid, "Message does not exist or is not available for visibility timeout change."},
	}
}

// Each error of SQS, in both protocols and at both hosts. None changes anything.
func TestSQSFaults(t *testing.T) { fleettest.Run(t, testSQSFaults) }

func testSQSFaults(t *testing.T) {
	s := sqsFleet(t, func(c *Config) { c.SQS.WaitAfterDelete = true })
	faults := append(append(s.prepareFaults(), sqsQueueFaults()...), sqsMessageFaults()...)
	all := members{"AttributeNames": []string{"All"}}
	state := func() []any {
		return []any{s.call("ListQueues", "", nil).QueueURLs, s.call("ListQueueTags", "q", nil).Tags,
			s.call("GetQueueAttributes", "q", all).Attributes, s.call("GetQueueAttributes", "dead", all).Attributes,
			s.call("GetQueueAttributes", "q.fifo", all).Attributes}
	}
	before := state()
	for _, s := range []sqsClient{s, s.other()} {
		for _, f := range faults {
			a := s.try(f.action, with(f.in, "QueueUrl", f.queue))
			what := fmt.Sprintf("%s %s %.200v, query %v: %s", f.action, f.queue, f.in, s.query, a.Message)
			assert.Equal(t, sqsKinds[f.shape], fmt.Sprint(a.status, " ", a.Code), what)
			assert.Contains(t, a.Message, f.text, what)
			assert.True(t, s.query || a.Shape == "com.amazonaws.sqs#"+f.shape, what)
		}
		s.requireFault(s.raw("SendMessage", "Action=SendMessage&%"), http.StatusBadRequest, "SerializationException")
		s.requireFault(s.raw("SendMessage", strings.Repeat("x", 8<<20+1)), 413, "RequestEntityTooLarge")
		chunked := s.request(s.ctx, "SendMessage", strings.Repeat("x", 8<<20+1))
		chunked.ContentLength = -1
		a, err := s.do(chunked)
		require.NoError(t, err)
		s.requireFault(a, 413, "RequestEntityTooLarge")

		foreign := s
		foreign.header = http.Header{"Origin": {"https://other.example"}}
		s.requireFault(foreign.try("SendMessage", members{"QueueUrl": "q", "MessageBody": "x"}), 403, "AccessDenied")
	}
	for _, broken := range []string{`\ud800`, "\x80", "\xc3\x28"} {
		s.requireFault(s.raw("SendMessage", `{"QueueUrl":"q","MessageBody":"`+broken+`"}`), 400,
			"InvalidMessageContents")
	}
	query := s.other()
	s.requireFault(query.raw("", "Action=SendMessage&QueueUrl=q&MessageBody=%80"), 400, "InvalidMessageContents")
	query.key = "any"
	s.requireFault(query.raw("", ""), http.StatusNotFound, "UnknownOperationException")
	require.Equal(t, before, state())
}
