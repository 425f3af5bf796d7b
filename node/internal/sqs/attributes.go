package sqs

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tierq/tierq/node/internal/sqs/wire"
)

// The names of a queue's attributes.
const (
	delaySeconds      = "DelaySeconds"
	maximumSize       = "MaximumMessageSize"
	retentionPeriod   = "MessageRetentionPeriod"
	waitSeconds       = "ReceiveMessageWaitTimeSeconds"
	visibilityTimeout = "VisibilityTimeout"
	redrivePolicy     = "RedrivePolicy"
	redriveAllow      = "RedriveAllowPolicy"
	accessPolicy      = "Policy"
	kmsKey            = "KmsMasterKeyId"
	kmsReuse          = "KmsDataKeyReusePeriodSeconds"
	managedSSE        = "SqsManagedSseEnabled"
	fifoQueue         = "FifoQueue"
	contentDedup      = "ContentBasedDeduplication"
	dedupScope        = "DeduplicationScope"
	throughputLimit   = "FifoThroughputLimit"

	queueARN     = "QueueArn"
	created      = "CreatedTimestamp"
	lastModified = "LastModifiedTimestamp"
	countVisible = "ApproximateNumberOfMessages"
	countHidden  = "ApproximateNumberOfMessagesNotVisible"
	countDelayed = "ApproximateNumberOfMessagesDelayed"
)

const (
	scopeQueue = "queue"
	scopeGroup = "messageGroup"

	maxDelaySeconds      = 900
	maxWaitSeconds       = 20
	maxVisibilitySeconds = 43_200
	maxMessageBytes      = 1 << 20
	maxPolicyBytes       = 8192
	maxKeyIDBytes        = 2048
)

// attribute is one that clients can set.
type attribute struct {
	// normal returns a value as it is stored and compared. Without an error, "" unsets the attribute.
	normal func(name, value string) (string, error)
	// preset is the value of an attribute that is not set.
	preset string
	fifo   bool // standard queues do not have the attribute
}

var attributes = map[string]attribute{
	delaySeconds:      {normal: between(0, maxDelaySeconds), preset: "0"},
	maximumSize:       {normal: between(1024, maxMessageBytes), preset: "1048576"},
	retentionPeriod:   {normal: between(60, 1_209_600), preset: "345600"},
	waitSeconds:       {normal: between(0, maxWaitSeconds), preset: "0"},
	visibilityTimeout: {normal: between(0, maxVisibilitySeconds), preset: "30"},
	redrivePolicy:     {normal: unsetOr(normalRedrive)},
	redriveAllow:      {normal: unsetOr(normalAllow)},
	accessPolicy:      {normal: unsetOr(normalPolicy)},
	kmsKey:            {normal: unsetOr(normalKeyID)},
	kmsReuse:          {normal: between(60, 86_400), preset: "300"},
	managedSSE:        {normal: oneOf("true", "false"), preset: "true"},
	fifoQueue:         {normal: oneOf("true", "false"), preset: "true", fifo: true},
	contentDedup:      {normal: oneOf("true", "false"), preset: "false", fifo: true},
	dedupScope:        {normal: oneOf(scopeQueue, scopeGroup), preset: scopeQueue, fifo: true},
	throughputLimit:   {normal: oneOf("perQueue", "perMessageGroupId"), preset: "perQueue", fifo: true},
}

// attribute returns the value of an attribute by the catalog, or "" if the queue has no such attribute. A label that
// another tool has set to an invalid value counts as unset.
func (q target) attribute(name string) string {
	a := attributes[name]
	switch {
	case a.fifo && !q.fifo():
		return ""
	case name == retentionPeriod: // 0 for a queue that keeps its messages for ever
		return strconv.FormatUint(q.Options.TTLMs/1000, 10)
	case name == dedupScope && len(q.Shards) > 1:
		return scopeGroup
	}
	stored, set := q.Labels[attributePrefix+name]
	if !set {
		return a.preset
	}
	value, _ := a.normal(name, stored)
	return cmp.Or(value, a.preset)
}

func (q target) number(name string) int64 {
	n, _ := strconv.ParseInt(q.attribute(name), 10, 64)
	return n
}

// changes are checked attributes of a request, in their normal form.
type changes map[string]string

func changesOf(given map[string]wire.Text, fifo bool) (changes, error) {
	out := changes{}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		a, known := attributes[name]
		if a.fifo && !fifo && (name == dedupScope || name == throughputLimit) {
			return nil, wire.InvalidAttributeName.With(
				"You can specify the %s only when FifoQueue is set to true.", name)
		}
		if !known || a.fifo && !fifo {
			return nil, unknownAttribute(name)
		}
		value, err := a.normal(name, string(given[name]))
		if err != nil {
			return nil, err
		}
		out[name] = value
	}
	switch {
	case out[fifoQueue] == "false":
		return nil, badAttribute(fifoQueue, "Modifying queue type is not supported.")
	case out[kmsKey] != "" && out[managedSSE] == "true":
		return nil, wire.InvalidAttributeName.With(
			"You can use one type of server-side encryption (SSE) at one time. " +
				"You can either enable KMS SSE or SQS SSE.")
	}
	return out, nil
}

// store writes the changes into a queue's labels. The queue's options hold its type and its retention.
func (ch changes) store(l labels) error {
	for name, value := range ch {
		if name != fifoQueue && name != retentionPeriod {
			l.set(name, value)
		}
	}
	if ch[kmsKey] != "" {
		l.set(managedSSE, "false")
	} else if ch[managedSSE] == "true" {
		l.set(kmsKey, "")
	}
	l.touch()
	if l[attributePrefix+throughputLimit] == "perMessageGroupId" && l[attributePrefix+dedupScope] != scopeGroup {
		return badAttribute(throughputLimit, "The value perMessageGroupId needs the DeduplicationScope messageGroup.")
	}
	return nil
}

func unknownAttribute(name string) error {
	return wire.InvalidAttributeName.With("Unknown Attribute %s.", wire.Clip(name))
}

func badAttribute(name, reason string) error {
	return wire.InvalidAttributeValue.With("Invalid value for the parameter %s. Reason: %s", name, reason)
}

func between(low, high int64) func(name, value string) (string, error) {
	return func(name, value string) (string, error) {
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil || n < low || n > high {
			return "", badAttribute(name, mustBeBetween(low, high)+".")
		}
		return strconv.FormatInt(n, 10), nil
	}
}

func mustBeBetween(low, high int64) string {
	return "Must be between " + strconv.FormatInt(low, 10) + " and " + strconv.FormatInt(high, 10)
}

func oneOf(allowed ...string) func(name, value string) (string, error) {
	return func(name, value string) (string, error) {
		for _, one := range allowed {
			if strings.EqualFold(one, value) {
				return one, nil
			}
		}
		return "", badAttribute(name, "Must be "+strings.Join(allowed, " or ")+".")
	}
}

func unsetOr(normal func(value string) (string, error)) func(name, value string) (string, error) {
	return func(_, value string) (string, error) {
		if value == "" {
			return "", nil
		}
		return normal(value)
	}
}

func normalKeyID(value string) (string, error) {
	if len(value) > maxKeyIDBytes || !isText(value) {
		return "", badAttribute(kmsKey, "Must be text of at most 2048 bytes.")
	}
	return value, nil
}

// compact returns a value as JSON without spaces.
func compact(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic("BUG: " + err.Error())
	}
	return strings.TrimSuffix(b.String(), "\n")
}
