package queue

// priorities checks invariant 12 for the records of bits. Call it after messages.
func (c *checker) priorities() {
	var marked keySum
	c.each(kindPriority, func(key, value []byte) {
		check(verifyPriority(key, value))
		var bits priorityBits
		check(bits.decode(value))
		priority, bucket := key[1], lastU64(key)
		invariant(12, c.buckets[bucket] != nil, "bits of priority %d in bucket %d, which is empty", priority, bucket)
		for offset := bits.next(0); offset < bucketSize; offset = bits.next(offset + 1) {
			a := bucketFirst(bucket) + offset
			if a > c.meta.LastOfPriority[priority] {
				violated(12, "%s lies above the last address of priority %d", a, priority)
			}
			if c.stored.has(a) {
				marked.add(appendPriorityKey(c.key[:0], priority, uint64(a)))
			}
		}
	})
	invariant(12, marked == c.prioritized, "%d bits do not match %d messages with a priority", marked.n,
		c.prioritized.n)
}
