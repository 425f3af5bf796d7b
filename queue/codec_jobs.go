package queue

import "slices"

// commandVersion3 is an Enqueue, Expire or Retention with at least one of the fields below, which follow those of
// version 1. It needs LevelEnds. A command without them keeps its shorter encoding.
//
//	Enqueue    Origin and History of each message
//	Expire     Buckets; Moves; Losses, UnhandledSince and Attempt of each entry
//	Retention  Moves
const commandVersion3 = 3

// HasPasts says whether a command has one of those fields, which tell what has happened to messages before.
func HasPasts(c Command) bool {
	switch c := c.(type) {
	case *Enqueue:
		return c.bringsPasts()
	case *Expire:
		return len(c.Moves) > 0 || slices.ContainsFunc(c.Entries, func(e ExpireEntry) bool {
			return e.Losses != 0 || e.UnhandledSince != 0 || e.Attempt != nil
		})
	case *Retention:
		return len(c.Moves) > 0
	}
	return false
}

// bringsPasts says whether a message has come from another address with its Origin or its History.
func (c *Enqueue) bringsPasts() bool {
	for i := range c.Publishes {
		for j := range c.Publishes[i].Messages {
			if m := &c.Publishes[i].Messages[j]; m.Origin != "" || len(m.History) > 0 {
				return true
			}
		}
	}
	return false
}

func appendVersion3(dst []byte, c Command) []byte {
	switch c := c.(type) {
	case *Enqueue:
		for _, p := range c.Publishes {
			for i := range p.Messages {
				dst = appendBytes(appendBytes(dst, p.Messages[i].Origin), p.Messages[i].History)
			}
		}
	case *Expire:
		dst = appendMoves(appendTokenBuckets(dst, c.Buckets), c.Moves)
		for i := range c.Entries {
			e := &c.Entries[i]
			if dst = appendBool(appendUint(append(dst, e.Losses), e.UnhandledSince), e.Attempt != nil); e.Attempt != nil {
				dst = e.Attempt.append(dst, nil)
			}
		}
	case *Retention:
		dst = appendMoves(dst, c.Moves)
	}
	return dst
}

func (d *decoder) version3(c Command) {
	switch c := c.(type) {
	case *Enqueue:
		for _, p := range c.Publishes {
			for i := range p.Messages {
				m := &p.Messages[i]
				m.Origin, m.History = d.string("origin", MaxJobIDBytes), d.bytes("history", MaxHistoryBytes)
			}
		}
	case *Expire:
		c.Buckets, c.Moves = d.tokenBucketList(), d.moves()
		for i := range c.Entries {
			e := &c.Entries[i]
			if e.Losses, e.UnhandledSince = d.byte(), d.stamp("unhandled since"); d.bool("attempt") {
				e.Attempt = new(d.attempt(nil))
			}
		}
	case *Retention:
		c.Moves = d.moves()
	}
	if !HasPasts(c) {
		d.failf("command version %d is for a command that has one of its fields", commandVersion3)
	}
}

// WithoutPasts returns a command for a shard below LevelEnds: its messages have no Origin or History, and it records no
// moves.
func WithoutPasts(c Command) Command {
	switch c := c.(type) {
	case *Enqueue:
		bare := &Enqueue{Stamp: c.Stamp, Publishes: slices.Clone(c.Publishes)}
		for i := range bare.Publishes {
			p := &bare.Publishes[i]
			p.Messages = slices.Clone(p.Messages)
			for j := range p.Messages {
				p.Messages[j].Origin, p.Messages[j].History = "", nil
			}
		}
		return bare
	case *Retention:
		bare := *c
		bare.Moves = nil
		return &bare
	}
	return c
}
