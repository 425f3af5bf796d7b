package queue

// Undelayed is Deliverables without the messages of the delayed index: it lists messages in place, stragglers and
// other groups' dead letters, in address order. It does not read buckets whose parked messages are all delayed.
func (s *QueueStateMachine) Undelayed(id GroupID, from Address, limit int) ([]Deliverable, Address, error) {
	var count bucketCount
	return s.list(id, from, limit, func(l *lister, a Address) (Deliverable, bool) {
		if c := &l.meta.Counters; c.Parked > c.Delayed && (!count.known || count.bucket != bucketOf(a)) {
			count = bucketCount{bucket: bucketOf(a), known: true}
			_, err := l.snap.View(appendKey1(nil, kindCount, count.bucket), count.v.decode)
			check(err)
		}
		d, ok := l.deliverable(a, count.v.parked > count.v.delayed)
		return d, ok && !d.Delayed()
	})
}

// Delayed says whether the message has an entry in the delayed index, due or not.
func (d *Deliverable) Delayed() bool { return d.Parked && d.VisibleAt != 0 }
