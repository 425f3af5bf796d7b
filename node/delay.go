package node

import (
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// outlastsRetention says whether a message would be due only after the queue's retention age.
func outlastsRetention(o *queue.QueueOptions, delayMs uint64) bool {
	return o.RetainMs > 0 && delayMs >= o.RetainMs
}

// mayReschedule refuses a due time that a delayed message might not live to see.
func mayReschedule(meta queue.Meta, m *queue.StoredMessage, due queue.Stamp) error {
	if due <= m.VisibleAt {
		return nil
	}
	wait := uint64(due - m.Stamp)
	if outlastsRetention(&meta.Options, wait) {
		return code.New(code.DelayTooLong, "delay_ms: the message would be due %d ms after its publish, and the queue "+
			"retains messages for %d ms: shorten the delay, or raise the age with `tierq queue configure --retain-age`",
			wait, meta.Options.RetainMs)
	}
	if meta.FormatLevel < queue.LevelLife && m.ExpiresAt != 0 && m.ExpiresAt <= due {
		return code.New(code.DelayTooLong, "delay_ms: the message would be due at %s and expires at %s: shorten the "+
			"delay, or upgrade and start every full host, so that the time to live moves too", at(due), at(m.ExpiresAt))
	}
	return nil
}
