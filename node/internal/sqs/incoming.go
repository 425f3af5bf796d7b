package sqs

import (
	"cmp"
	"encoding/base64"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/node/outbox"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// encodingAttribute is "base64" on a message whose body SQS cannot carry as it is. Every receive gets the attribute.
const encodingAttribute = "tierq-body-encoding"

// incoming is a message that the queue has handed out.
type incoming struct {
	*tierqv1.Message
	at     place
	handle handle
}

func (m incoming) headers() headerList { return m.GetHeaders() }

func (m incoming) numberIn(header string) uint64 {
	n, _ := strconv.ParseUint(m.headers().get(header), 10, 64)
	return n
}

// receives counts across all queues that the message has been in.
func (m incoming) receives() uint64 {
	return m.numberIn(outbox.HeaderEarlierAttempts) + m.numberIn(outbox.HeaderAttempts) + uint64(m.GetAttempt())
}

// origin is where the message was stored before it became a dead letter, or else where it is.
func (m incoming) origin() place { return m.at.or(m.headers().get(outbox.HeaderFirstID)) }

// sentUnixMs is when the message's retention began. A FIFO queue counts anew for a dead letter.
func (m incoming) sentUnixMs(q target) uint64 {
	if q.fifo() {
		return m.GetPublishedUnixMs()
	}
	return cmp.Or(m.numberIn(outbox.HeaderFirstPublished), m.GetPublishedUnixMs())
}

// render words a message as the request asks for it.
func (c *call) render(q target, m incoming) wire.Message {
	out := wire.Message{
		ID: m.origin().messageID(c.Catalog.View().Fleet()), ReceiptHandle: m.handle.String(), Body: string(m.GetBody()),
	}
	if len(c.MessageAttributeNames) > 0 {
		out.MessageAttributes = m.headers().attributes(c.wantsAttribute)
	}
	body := m.GetBody()
	if !isText(out.Body) {
		body = base64.StdEncoding.AppendEncode(nil, body)
		attributes := wire.Attributes{}
		maps.Copy(attributes, out.MessageAttributes)
		attributes[encodingAttribute] = wire.Attribute{DataType: "String", StringValue: "base64"}
		out.Body, out.MessageAttributes = string(body), attributes
	}
	out.MD5OfBody, out.MD5OfMessageAttributes = wire.MD5(body), out.MessageAttributes.MD5()
	if len(c.AttributeNames)+len(c.MessageSystemAttributeNames) > 0 {
		out.Attributes = c.systemAttributes(q, m, out.ID)
		maps.DeleteFunc(out.Attributes, func(name, value string) bool {
			return value == "" || !isText(value) || !c.wantsSystemAttribute(name)
		})
	}
	return out
}

func (c *call) wantsAttribute(name string) bool {
	return slices.ContainsFunc(c.MessageAttributeNames, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, ".*")
		return pattern == "All" || pattern == "*" || pattern == name || isPrefix && strings.HasPrefix(name, prefix)
	})
}

func (c *call) wantsSystemAttribute(name string) bool {
	matches := func(asked string) bool { return asked == "All" || asked == name }
	return slices.ContainsFunc(c.AttributeNames, matches) || slices.ContainsFunc(c.MessageSystemAttributeNames, matches)
}

func (c *call) systemAttributes(q target, m incoming, id string) wire.Pairs {
	decimal := func(n uint64) string { return strconv.FormatUint(n, 10) }
	all := wire.Pairs{
		"SenderId":                         c.caller.account(),
		"SentTimestamp":                    decimal(m.sentUnixMs(q)),
		"ApproximateReceiveCount":          decimal(m.receives()),
		"ApproximateFirstReceiveTimestamp": decimal(m.GetFirstDeliveredUnixMs()),
		"MessageGroupId":                   string(m.GetKey()),
		traceAttribute:                     m.headers().get(traceHeader),
	}
	dedup := m.headers().get(dedupHeader)
	if source := m.headers().get(outbox.HeaderQueue); source != "" {
		all["DeadLetterQueueSourceArn"], dedup = c.arnOf(source), id
	}
	if q.fifo() {
		all["SequenceNumber"], all["MessageDeduplicationId"] = m.at.sequenceNumber(), cmp.Or(dedup, id)
	}
	return all
}
