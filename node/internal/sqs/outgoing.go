package sqs

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/tierq/tierq/node/internal/sqs/wire"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const wrongQueueType = "The request include parameter that is not valid for this queue type."

// outgoing is a message that is being sent.
type outgoing struct {
	outcome
	entry   *wire.Entry
	message *tierqv1.OutMessage
	dedup   string // the MessageDeduplicationId, given or computed
}

// sizeOf is what an entry counts for in the limits of SQS.
func sizeOf(e *wire.Entry) int {
	size := len(e.MessageBody)
	for name, a := range e.MessageAttributes {
		size += len(name) + len(a.DataType) + len(a.StringValue) + len(a.BinaryValue)
	}
	return size
}

// prepare checks an entry but for its size, and builds its message.
func (c *call) prepare(q target, o *outgoing) (err error) {
	e := o.entry
	switch {
	case e.MessageBody == "":
		return wire.Missing("MessageBody")
	case !isText(string(e.MessageBody)):
		return wire.InvalidMessageContents.With(
			"Invalid characters found. Valid unicode characters are %s", textCharacters)
	}
	o.message = &tierqv1.OutMessage{Body: []byte(e.MessageBody)}
	if o.message.Headers, err = headersOf(e.MessageAttributes); err != nil {
		return err
	}
	if !q.fifo() {
		o.message.Priority = priorityOf(e)
	}
	if err := o.setIDs(q); err != nil {
		return err
	}
	if err := o.setTimes(q); err != nil {
		return err
	}
	o.done = wire.Done{
		MD5OfMessageBody: wire.MD5(o.message.Body), MD5OfMessageAttributes: e.MessageAttributes.MD5(),
		MD5OfMessageSystemAttributes: e.MessageSystemAttributes.MD5(),
	}
	return o.setTrace(c.http.Header.Get("X-Amzn-Trace-Id"))
}

// priorityAttribute is the message attribute that gives a message of a standard queue its priority.
const priorityAttribute = "tierq-priority"

// priorityOf reads a digit. Any other value is only an attribute, as it is in SQS.
func priorityOf(e *wire.Entry) uint32 {
	value := e.MessageAttributes[priorityAttribute].StringValue
	if len(value) != 1 || value[0] < '0' || value[0] > '9' {
		return 0
	}
	return uint32(value[0] - '0')
}

func checkID(parameter string, id *wire.Text) error {
	if id == nil || isID(string(*id)) {
		return nil
	}
	return wire.InvalidValue(parameter, *id,
		parameter+" can only include alphanumeric and punctuation characters. 1 to 128 in length.")
}

func (q target) lacksDedupID(e *wire.Entry) error {
	if !q.fifo() || e.MessageDeduplicationID != nil || q.attribute(contentDedup) == "true" {
		return nil
	}
	return wire.InvalidParameterValue.With("The queue should either have ContentBasedDeduplication enabled or " +
		"MessageDeduplicationId provided explicitly")
}

func (o *outgoing) setIDs(q target) error {
	group, dedup := o.entry.MessageGroupID, o.entry.MessageDeduplicationID
	if err := checkID("MessageGroupId", group); err != nil {
		return err
	}
	if err := checkID("MessageDeduplicationId", dedup); err != nil {
		return err
	}
	if group != nil {
		o.message.Key = []byte(*group)
	}
	switch {
	case !q.fifo() && dedup != nil:
		return wire.InvalidValue("MessageDeduplicationId", *dedup, wrongQueueType)
	case !q.fifo():
		return nil
	case group == nil:
		return wire.Missing("MessageGroupId")
	case dedup != nil:
		o.dedup = string(*dedup)
	default:
		sum := sha256.Sum256(o.message.Body)
		o.dedup = hex.EncodeToString(sum[:])
	}
	o.addHeader(dedupHeader, o.dedup)
	return q.lacksDedupID(o.entry)
}

func (o *outgoing) setTimes(q target) error {
	given := o.entry.DelaySeconds
	if q.fifo() && given != nil {
		if *given != 0 {
			return wire.InvalidValue(delaySeconds, *given, wrongQueueType)
		}
		given = nil
	}
	seconds, err := within(delaySeconds, given, 0, maxDelaySeconds, q.number(delaySeconds))
	o.message.DelayMs = uint64(seconds) * 1000
	// The queue's time to live begins when a message is due, and the retention of SQS when the message is sent.
	if o.message.DelayMs > 0 && o.message.DelayMs < q.Options.TTLMs {
		o.message.TtlMs = q.Options.TTLMs - o.message.DelayMs
	}
	return err
}

// setTrace stores the attribute AWSTraceHeader, or else the trace header of the request.
func (o *outgoing) setTrace(trace string) error {
	for name, a := range o.entry.MessageSystemAttributes {
		trace = string(a.StringValue)
		if name != traceAttribute {
			return wire.InvalidParameterValue.With("Message system attribute name '%s' is invalid.", wire.Clip(name))
		}
		if a.DataType != "String" || !isTrace(trace) {
			return wire.InvalidParameterValue.With(
				"Message system attribute '%s' must be a String of 1 to %d bytes.", name, maxTraceBytes)
		}
	}
	if isTrace(trace) {
		o.addHeader(traceHeader, trace)
	}
	return nil
}

func isTrace(text string) bool { return text != "" && len(text) <= maxTraceBytes && isText(text) }

func (o *outgoing) addHeader(name, value string) {
	o.message.Headers = append(o.message.Headers, &tierqv1.Header{Name: name, Value: []byte(value)})
}

// storedBytes is the size that counts against the queue's limits.
func (o *outgoing) storedBytes() int {
	size := len(o.message.Body) + len(o.message.Key)
	for _, h := range o.message.Headers {
		size += len(h.Name) + len(h.Value)
	}
	return size
}
