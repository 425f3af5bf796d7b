package sqs

import (
	"maps"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// ofSQS reports whether the SQS API has created a queue, or set one of its attributes.
func (q target) ofSQS() bool {
	return q.Labels[attributePrefix+created] != "" || q.Labels[attributePrefix+lastModified] != ""
}

// Attributes returns what GetQueueAttributes answers in the default region, without the counts of messages. The result
// is nil unless the SQS API has created or configured the queue.
func Attributes(of catalog.Queue, tenantID uint64, groups []*tierqv1.Group) map[string]string {
	q := target{of}
	if !q.ofSQS() {
		return nil
	}
	c, known := &call{caller: caller{tenantID: tenantID, region: defaultRegion}}, wire.Pairs{}
	c.takePolicy(q, groups, known)
	return c.complete(q, slices.AppendSeq([]string{queueARN, created, lastModified}, maps.Keys(attributes)), known)
}

// MessageID returns the MessageId of a message in a partition that q has. firstID is the message's header
// outbox.HeaderFirstID. The result is "" unless the SQS API has created or configured the queue.
func MessageID(fleet catalog.FleetID, q catalog.Queue, partition uint32, address uint64, firstID string) string {
	if !(target{q}).ofSQS() {
		return ""
	}
	return place{q.Shards[partition], address}.or(firstID).messageID(fleet)
}
