package client

import tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"

// ID returns the message's id, QUEUE/PARTITION/ADDRESS, which [Client.GetJob], the command line and the console find.
// It returns "" if Err is set.
func (p Published) ID() string {
	if p.Address == 0 {
		return ""
	}
	return tierqv1.JobID{Queue: p.Queue, Partition: p.Partition, Address: p.Address}.String()
}

// ID returns the message's id, as [Published.ID] does. A message gets a new id in another queue, and when it
// comes back from there.
func (d *Delivery) ID() string {
	return tierqv1.JobID{Queue: d.Queue, Partition: d.Partition, Address: d.Address}.String()
}

// IdempotencyKey returns a key that stays the same through retries, dead-letter queues, redrives and moves, and that no
// other message of the tenant ever has. All groups get the same key.
func (d *Delivery) IdempotencyKey() string {
	m := tierqv1.Message{
		IdempotencyKey: d.copiedKey, Partition: d.Partition, Address: d.Address,
		PublishedUnixMs: uint64(max(d.Published.UnixMilli(), 0)),
	}
	return m.IdempotencyKeyIn(d.Queue)
}
