//go:build linux && clients

package clients

import (
	"encoding/json"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
)

// fields is the input of a call, or a part of the input.
type fields = map[string]any

type attribute struct {
	DataType    string
	StringValue *string `json:",omitempty"`
	BinaryValue []byte  `json:",omitempty"`
}

type attributes = map[string]attribute

// sent is the answer to a send, or to an entry of any batch.
type sent struct {
	ID, MessageID, SequenceNumber, Code      string
	MD5OfMessageBody, MD5OfMessageAttributes string
	SenderFault                              bool
}

type message struct {
	MessageID, ReceiptHandle, Body    string
	MD5OfBody, MD5OfMessageAttributes string
	Attributes                        map[string]string
	MessageAttributes                 attributes
}

type moveTask struct {
	Status, SourceArn, TaskHandle    string
	ApproximateNumberOfMessagesMoved int
	StartedTimestamp                 int64
}

// output has the fields of all answers.
type output struct {
	sent
	QueueURL, NextToken, TaskHandle string
	QueueURLs                       []string
	Attributes, Tags                map[string]string
	Successful, Failed              []sent
	Messages                        []message
	Results                         []moveTask
}

type answer struct {
	Output            json.RawMessage
	Error, Code, Type string
}

// bridge is a running SDK. doc.go describes its lines.
type bridge struct {
	in  *json.Encoder
	out *json.Decoder
	// succeeded holds the actions that have had no error.
	succeeded map[string]bool
}

func newBridge(t *testing.T, p place, args ...string) *bridge {
	cmd := p.command(t, args...)
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	launch(t, "the bridge", cmd)
	return &bridge{json.NewEncoder(in), json.NewDecoder(out), map[string]bool{}}
}

// sdk is a bridge in the hands of one test.
type sdk struct {
	*bridge
	t *testing.T
}

func (s sdk) exchange(request fields) (a answer) {
	s.t.Helper()
	require.NoError(s.t, s.in.Encode(request))
	require.NoError(s.t, s.out.Decode(&a), "the bridge has ended in %s", request["action"])
	return a
}

func (s sdk) try(action string, input fields) answer {
	s.t.Helper()
	return s.exchange(fields{"action": action, "input": input})
}

// call makes a call that must succeed.
func (s sdk) call(action string, input fields) (o output) {
	s.t.Helper()
	a := s.try(action, input)
	require.Empty(s.t, a.Error, action)
	require.NoError(s.t, json.Unmarshal(a.Output, &o))
	s.succeeded[action] = true
	return o
}

// queue makes the calls that name a queue by its URL.
type queue struct {
	sdk
	url string
}

func (s sdk) create(name string, attributes fields) queue {
	s.t.Helper()
	input := fields{"QueueName": name}
	if attributes != nil {
		input["Attributes"] = attributes
	}
	return queue{s, s.call("CreateQueue", input).QueueURL}
}

func (q queue) with(input fields) fields {
	all := fields{"QueueUrl": q.url}
	maps.Copy(all, input)
	return all
}

func (q queue) do(action string, input fields) output {
	q.t.Helper()
	return q.call(action, q.with(input))
}

func (q queue) attribute(name string) string {
	q.t.Helper()
	return q.do("GetQueueAttributes", fields{"AttributeNames": []string{name}}).Attributes[name]
}

// awaitCounts waits for the numbers of visible messages and of those in flight.
func (q queue) awaitCounts(visible, inFlight string) {
	q.t.Helper()
	eventually(q.t, visible+" messages are visible and "+inFlight+" in flight", func() bool {
		a := q.do("GetQueueAttributes", fields{"AttributeNames": []string{"All"}}).Attributes
		return a["ApproximateNumberOfMessages"] == visible && a["ApproximateNumberOfMessagesNotVisible"] == inFlight
	})
}

// receive waits for n messages, and hides them for the rest of the test. The input may ask for other attributes.
func (q queue) receive(n int, input fields) (messages []message) {
	q.t.Helper()
	all := fields{"WaitTimeSeconds": 5, "VisibilityTimeout": 600, "AttributeNames": []string{"All"}}
	maps.Copy(all, input)
	eventually(q.t, "the messages arrive", func() bool {
		all["MaxNumberOfMessages"] = min(10, n-len(messages))
		messages = append(messages, q.do("ReceiveMessage", all).Messages...)
		return len(messages) >= n
	})
	return messages
}

func (q queue) delete(messages ...message) {
	q.t.Helper()
	for _, m := range messages {
		q.do("DeleteMessage", fields{"ReceiptHandle": m.ReceiptHandle})
	}
}

// free makes a message visible at once.
func (q queue) free(m message) {
	q.t.Helper()
	q.do("ChangeMessageVisibility", fields{"ReceiptHandle": m.ReceiptHandle, "VisibilityTimeout": 0})
}

func bodies(messages []message) (all []string) {
	for _, m := range messages {
		all = append(all, m.Body)
	}
	return all
}
