package queue

import "errors"

// LevelDispatch adds two things: the options of dispatch of a group, and large headers. This file says what needs that
// level. Homes give the options their effect; apply only stores them.

// configVersion2 is the version of a group configuration that ends with a byte of dispatch flags, which is never 0.
const configVersion2 = 2

// Dispatch flags of a group configuration. Part of the format; do not renumber.
const (
	flagKeyBatches = 1 << iota
	flagUnlimitedAttempts
	flagDeadAtReceive
	flagFair
	dispatchFlags = flagKeyBatches | flagUnlimitedAttempts | flagDeadAtReceive | flagFair
)

func (c *GroupConfig) dispatch() byte {
	return flagIf(c.KeyBatches, flagKeyBatches) | flagIf(c.UnlimitedAttempts, flagUnlimitedAttempts) |
		flagIf(c.DeadAtReceive, flagDeadAtReceive) | flagIf(c.Fair, flagFair)
}

func (c *GroupConfig) setDispatch(flags byte) {
	c.KeyBatches, c.UnlimitedAttempts = flags&flagKeyBatches != 0, flags&flagUnlimitedAttempts != 0
	c.DeadAtReceive, c.Fair = flags&flagDeadAtReceive != 0, flags&flagFair != 0
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// Level returns the least format level of a shard that takes the configuration, or 0 if any will do.
func (c *GroupConfig) Level() uint32 {
	if c.Limits != (Limits{}) || c.Filter != "" {
		return LevelLimits
	}
	if c.dispatch() != 0 {
		return LevelDispatch
	}
	return 0
}

// ValidateOrdering refuses an option that means nothing in a queue with that ordering. Proposers call it; apply does
// not.
func (c *GroupConfig) ValidateOrdering(o Ordering) error {
	var p problems
	p.check(!c.KeyBatches || o == OrderKey, "KeyBatches needs a queue with key order: leave the option out")
	p.check(!c.Fair || o == OrderNone, "Fair needs a queue without key order: leave the option out")
	return errors.Join(p...)
}

// Level returns the least format level of a shard that takes the publish, or 0 if any will do.
func (p *Publish) Level() (level uint32) {
	if p.Whole || p.Latest != 0 || p.Firing != nil {
		return LevelKeep
	}
	for i := range p.Messages {
		switch m := &p.Messages[i]; {
		case m.Priority != 0, p.Producer.Kind == ProducerSchedule, p.Only != "":
			return LevelLimits
		case m.Bytes()-len(m.Body)-len(m.Key) > MaxHeaderBytes:
			level = LevelDispatch
		}
	}
	return level
}

// levelOf returns the format level below which apply refuses a command.
func levelOf(c Command) (level uint32) {
	if HasPasts(c) {
		return LevelEnds
	}
	if hasTokenBuckets(c) {
		level = LevelKeep
	}
	switch c := c.(type) {
	case *Enqueue:
		for i := range c.Publishes {
			level = max(level, c.Publishes[i].Level())
		}
	case *Group:
		level = c.Config.Level()
	case *Expire:
		for i := range c.Entries {
			switch c.Entries[i].Kind {
			case ExpireRemove:
				level = max(level, LevelLimits)
			case ExpireAck:
				return LevelEnds
			}
		}
	case *Retention:
		if c.Schedule != nil || len(c.Remove) > 0 {
			level = LevelLimits
		}
		if c.Schedule != nil && c.Schedule.Spec != nil && c.Schedule.Spec.Crontab {
			level = LevelKeep
		}
		if c.Unmatched != nil || c.Options != nil && c.Options.Level() != 0 {
			level = LevelKeep
		}
	}
	return level
}

// pairNeedsEnds reports whether only a shard from LevelEnds on can have stored a pair.
func pairNeedsEnds(key, value []byte) bool {
	switch key[0] {
	case kindGroup:
		return len(value) > 0 && value[0] == groupFormat5
	case kindRetry:
		return len(value) > 0 && value[0] == retryFormat3
	case kindMessage, kindParked:
		return len(value) > 1 && value[1]&messageHasOrigin != 0
	}
	return key[0] >= kindFormerFilter && key[0] <= kindMove
}

// pairNeedsKeep reports whether only a shard from LevelKeep on can have stored a pair.
func pairNeedsKeep(key, value []byte) bool {
	if key[0] == kindSchedule {
		return len(value) > 0 && value[0] == scheduleFormat2
	}
	if key[0] == kindMessage || key[0] == kindParked {
		h, err := readHead(value)
		return err == nil && h.recipient.group != 0
	}
	return key[0] >= kindUnmatched && key[0] <= kindHold
}

// pairNeedsLimits reports whether only a shard from LevelLimits on can have stored a pair.
func pairNeedsLimits(key, value []byte) bool {
	switch key[0] {
	case kindGroup:
		var g group
		return g.decode(value) == nil && (g.config.Level() >= LevelLimits || g.format() >= groupFormat3)
	case kindMessage, kindParked:
		h, err := readHead(value)
		return err == nil && (h.priority != 0 || h.producer.Kind == ProducerSchedule)
	case kindDelayed:
		return len(value) > 0
	}
	return key[0] == kindPriority || key[0] == kindSchedule
}

// pairNeedsDispatch reports whether only a shard from LevelDispatch on can have stored a pair. A value that does not
// decode needs nothing, because Validate refuses its chunk.
func pairNeedsDispatch(key, value []byte) bool {
	switch key[0] {
	case kindGroup:
		var g group
		return g.decode(value) == nil && (g.config.Level() != 0 || g.since != 0)
	case kindMessage, kindParked:
		size := 0
		_, _, err := scanMessage(value, func(name, value []byte) { size += len(name) + len(value) })
		return err == nil && size > MaxHeaderBytes
	}
	return false
}
