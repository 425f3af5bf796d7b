package tierqv1

import (
	"fmt"
	"strconv"
	"strings"
)

// maxJobIDBytes bounds what ParseJobID reads. The longest valid id is shorter.
const maxJobIDBytes = 255

// JobID names one message of a tenant.
type JobID struct {
	Queue     string
	Partition uint32
	Address   uint64
	// PublishedUnixMs tells the messages of a deleted queue from those of a new queue with the same name. It is 0 in
	// a plain id, and set in an idempotency key.
	PublishedUnixMs uint64
}

// String returns QUEUE/PARTITION/ADDRESS, followed by @PUBLISHED_UNIX_MS if that time is set.
func (id JobID) String() string {
	text := fmt.Sprintf("%s/%d/%d", id.Queue, id.Partition, id.Address)
	if id.PublishedUnixMs == 0 {
		return text
	}
	return fmt.Sprintf("%s@%d", text, id.PublishedUnixMs)
}

// ParseJobID reads what JobID.String writes. It does not check that the queue's name is valid. An error says which
// form an id has.
func ParseJobID(text string) (JobID, error) {
	if parts := strings.SplitN(text, "/", 3); len(parts) == 3 && parts[0] != "" && len(text) <= maxJobIDBytes {
		last, stamp, hasStamp := strings.Cut(parts[2], "@")
		partition, badPartition := strconv.ParseUint(parts[1], 10, 32)
		address, badAddress := strconv.ParseUint(last, 10, 48)
		published, badStamp := strconv.ParseUint(stamp, 10, 48)
		if badPartition == nil && badAddress == nil && address != 0 && (!hasStamp || badStamp == nil && published != 0) {
			return JobID{parts[0], uint32(partition), address, published}, nil
		}
	}
	return JobID{}, fmt.Errorf("%.80q is not a job id: give QUEUE/PARTITION/ADDRESS, such as mail/0/17", text)
}

// IdempotencyKeyIn returns the idempotency key of a message that was received from a queue. The key stays the same
// through retries, dead-letter queues, redrives and moves, and no other message of the tenant ever has it.
func (m *Message) IdempotencyKeyIn(queue string) string {
	if key := m.GetIdempotencyKey(); key != "" {
		return key
	}
	return JobID{queue, m.GetPartition(), m.GetAddress(), m.GetPublishedUnixMs()}.String()
}

// Word returns the outcome as the command line and plain HTTP show it: cancelled, running or finished.
func (o CancelOutcome) Word() string {
	return strings.ToLower(strings.TrimPrefix(o.String(), "CANCEL_OUTCOME_"))
}
