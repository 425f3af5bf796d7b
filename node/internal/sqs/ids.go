package sqs

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/sqs/wire"
)

// place is where a message is stored. A fleet never uses a place twice.
type place struct{ shard, address uint64 }

// or returns the place that a value of outbox.HeaderFirstID names, or p if it names none.
func (p place) or(firstID string) (first place) {
	if firstID != "" {
		if _, err := fmt.Sscanf(firstID, "%d-%d", &first.shard, &first.address); err == nil {
			return first
		}
	}
	return p
}

// messageID has the form of a random UUID, which some programs check.
func (p place) messageID(fleet catalog.FleetID) string {
	return uuid.NewHash(sha256.New(), uuid.UUID(fleet),
		binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, p.shard), p.address), 4).String()
}

// sequenceNumber has 20 digits, and rises within a partition. An address has at most 15.
func (p place) sequenceNumber() string { return fmt.Sprintf("1%04d%015d", p.shard%10_000, p.address) }

// dedupID returns the queue's id for a MessageDeduplicationId. The time of the last purge is part of the id, so a
// purge forgets all ids.
func (q target) dedupID(group, id string) []byte {
	if q.attribute(dedupScope) != scopeGroup {
		group = ""
	}
	sum := sha256.Sum256([]byte(strings.Join([]string{"sqs", q.Labels[purgedLabel], group, id}, " ")))
	return sum[:20]
}

// handle is a receipt handle: the queue's receipt, and the end of the first visibility timeout in hexadecimal. A new
// home does not know that end of a lease that was not recorded.
//
// A FIFO delete must fail after that end. The end has no signature, because forging it only lets a consumer delete its
// own message.
type handle struct {
	receipt   string
	endUnixMs int64
}

const endDigits = 12

func (h handle) String() string { return fmt.Sprintf("%s%0*x", h.receipt, endDigits, h.endUnixMs) }

// parseHandle leaves the check of the receipt to the group's home.
func parseHandle(text string) (handle, error) {
	if text == "" {
		return handle{}, wire.Missing("ReceiptHandle")
	}
	if cut := len(text) - endDigits; cut > 0 && isID(text) {
		if end, err := strconv.ParseUint(text[cut:], 16, 63); err == nil {
			return handle{text[:cut], int64(end)}, nil
		}
	}
	return handle{}, invalidHandle(text)
}

func invalidHandle(text string) error {
	return wire.ReceiptHandleIsInvalid.With(`The input receipt handle "%s" is not a valid receipt handle.`,
		wire.Clip(text))
}
