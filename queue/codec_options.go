package queue

// The encoding of a group's configuration and a queue's options (FORMAT.md#options).

// AppendGroupConfig appends a configuration: format byte, fields. It is the same inside commands and values.
func AppendGroupConfig(dst []byte, c GroupConfig) []byte {
	version, flags := byte(configVersion), c.dispatch()
	switch {
	case c.Filter != "":
		version = configVersion4
	case c.Limits != Limits{}:
		version = configVersion3
	case flags != 0:
		version = configVersion2
	}
	dst = append(dst, version)
	dst = appendUint(dst, c.LeaseMs)
	dst = appendUint(dst, c.MaxAttempts)
	dst = appendUint(dst, c.BackoffBaseMs)
	dst = appendUint(dst, c.BackoffFactorPermille)
	dst = appendUint(dst, c.BackoffCapMs)
	dst = appendUint(dst, c.JitterPermille)
	dst = appendUint(dst, uint64(len(c.DelaysMs)))
	for _, v := range c.DelaysMs {
		dst = appendUint(dst, v)
	}
	dst = appendUint(dst, c.MaxInFlight)
	dst = appendUint(dst, c.MaxInFlightPerConsumer)
	dst = appendUint(dst, c.RecordAfterMs)
	dst = appendBool(dst, c.SingleActiveConsumer)
	dst = appendBool(dst, c.Paused)
	dst = appendBytes(dst, c.DeadLetterQueue)
	if version >= configVersion2 {
		dst = append(dst, flags)
	}
	if version >= configVersion3 {
		dst = c.Limits.append(dst)
	}
	if version >= configVersion4 {
		dst = appendBytes(dst, c.Filter)
	}
	return dst
}

// DecodeGroupConfig reads a configuration and nothing after it. It does not Validate it.
func DecodeGroupConfig(b []byte) (GroupConfig, error) {
	d := decoder{b: b}
	v := d.byte()
	if d.err == nil && (v < configVersion || v > configVersion4) {
		return GroupConfig{}, formatErrorf("group config version %d: this binary reads versions %d to %d",
			v, configVersion, configVersion4)
	}
	c := GroupConfig{
		LeaseMs:               d.uint64("lease"),
		MaxAttempts:           d.uint32("max attempts"),
		BackoffBaseMs:         d.uint64("backoff base"),
		BackoffFactorPermille: d.uint32("backoff factor"),
		BackoffCapMs:          d.uint64("backoff cap"),
		JitterPermille:        d.uint32("jitter"),
	}
	if n := d.count("delays", MaxDelays, 1); n > 0 {
		c.DelaysMs = make([]uint64, n)
	}
	for i := range c.DelaysMs {
		c.DelaysMs[i] = d.uint64("delay")
	}
	c.MaxInFlight = d.uint32("max in flight")
	c.MaxInFlightPerConsumer = d.uint32("max in flight per consumer")
	c.RecordAfterMs = d.uint64("record after")
	c.SingleActiveConsumer = d.bool("single active consumer")
	c.Paused = d.bool("paused")
	c.DeadLetterQueue = d.string("dead-letter queue", MaxNameBytes)
	switch v {
	case configVersion2:
		c.setDispatch(d.enumFrom("dispatch flags", 1, dispatchFlags))
	case configVersion3:
		c.setDispatch(d.enum("dispatch flags", dispatchFlags))
		if c.Limits = d.limits(); c.Limits == (Limits{}) {
			d.failf("group config version %d has no limits", v)
		}
	case configVersion4:
		c.setDispatch(d.enum("dispatch flags", dispatchFlags))
		if c.Limits, c.Filter = d.limits(), Filter(d.string("filter", maxFilterBytes)); c.Filter == "" {
			d.failf("group config version %d has no filter", v)
		}
	}
	if err := d.finish(); err != nil {
		return GroupConfig{}, err
	}
	return c, nil
}

// AppendQueueOptions appends options: format byte, fields. It is the same inside commands and values.
func AppendQueueOptions(dst []byte, o QueueOptions) []byte {
	version := byte(optionsVersion)
	if o.Level() != 0 {
		version = optionsVersion2
	}
	dst = append(dst, version)
	dst = appendUint(dst, o.Version)
	dst = append(dst, byte(o.Ordering))
	dst = appendBool(dst, o.StrictSequence)
	dst = append(dst, byte(o.Overflow), byte(o.Durability), byte(o.Mode))
	dst = appendBool(dst, o.Paused)
	dst = appendUint(dst, o.MaxBodyBytes)
	dst = appendUint(dst, o.MaxBytes)
	dst = appendUint(dst, o.MaxMessages)
	dst = appendUint(dst, o.TTLMs)
	dst = appendUint(dst, o.MaxDelayMs)
	dst = appendUint(dst, o.RetainMs)
	dst = appendUint(dst, o.RetainBytes)
	dst = appendUint(dst, o.RetainMessages)
	dst = appendUint(dst, o.DedupMs)
	dst = appendUint(dst, o.Partition)
	if dst = appendUint(dst, o.Partitions); version == optionsVersion2 {
		dst = appendUint(appendUint(dst, o.KeepUnmatchedMs), o.KeepUnmatchedBytes)
	}
	return dst
}

// DecodeQueueOptions reads options and nothing after them. It does not Validate them.
func DecodeQueueOptions(b []byte) (QueueOptions, error) {
	d := decoder{b: b}
	v := d.byte()
	if d.err == nil && v != optionsVersion && v != optionsVersion2 {
		return QueueOptions{}, formatErrorf("queue options version %d: this binary reads versions %d to %d",
			v, optionsVersion, optionsVersion2)
	}
	o := QueueOptions{
		Version:        d.uint64("version"),
		Ordering:       Ordering(d.enum("ordering", uint8(OrderKey))),
		StrictSequence: d.bool("strict sequence"),
		Overflow:       Overflow(d.enum("overflow", uint8(OverflowDropOldest))),
		Durability:     Durability(d.enum("durability", uint8(DurabilityStrict))),
		Mode:           Mode(d.enum("mode", uint8(ModeLog))),
		Paused:         d.bool("paused"),
		MaxBodyBytes:   d.uint32("max body bytes"),
		MaxBytes:       d.uint64("max bytes"),
		MaxMessages:    d.uint64("max messages"),
		TTLMs:          d.uint64("ttl"),
		MaxDelayMs:     d.uint64("max delay"),
		RetainMs:       d.uint64("retain time"),
		RetainBytes:    d.uint64("retain bytes"),
		RetainMessages: d.uint64("retain messages"),
		DedupMs:        d.uint64("dedup time"),
		Partition:      d.uint32("partition"),
		Partitions:     d.uint32("partitions"),
	}
	if v == optionsVersion2 {
		o.KeepUnmatchedMs, o.KeepUnmatchedBytes = d.uint64("keep unmatched time"), d.uint64("keep unmatched bytes")
		if o.Level() == 0 {
			d.failf("queue options version %d has no bound of unmatched messages", v)
		}
	}
	if err := d.finish(); err != nil {
		return QueueOptions{}, err
	}
	return o, nil
}
