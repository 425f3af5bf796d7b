package partition

import (
	"context"
	"fmt"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// ListDelayed lists the messages that are not due yet.
func (p *Partition) ListDelayed(r api.ListDelayed) (api.DelayedPage, error) {
	// What is due is for consumers: the list begins with what cannot be delivered yet.
	after := r.After
	if now := p.raft.Stamp(); after.VisibleAt < now {
		after = queue.DelayedKey{VisibleAt: now, Address: queue.MaxAddress}
	}
	page := api.DelayedPage{Total: p.reader.Meta().Counters.Delayed}
	keys, err := p.reader.Due(after, queue.MaxStamp, r.Limit+1)
	if err == nil && r.Count {
		page.NotDue, err = p.countDelayed(after)
	}
	if err != nil {
		return page, p.readFault(err)
	}
	if len(keys) > r.Limit {
		keys, page.More = keys[:r.Limit], true
	}
	size := 0
	for i, k := range keys {
		m, ok, err := p.delayed(k, r.Bodies)
		if err != nil {
			return page, p.readFault(err)
		}
		page.Next = k
		if !ok {
			continue
		}
		page.Messages = append(page.Messages, m)
		if size += m.Message.Bytes(); size > maxAnswerBytes && i < len(keys)-1 {
			page.More = true
			break
		}
	}
	return page, p.fence.or(nil)
}

// delayed reads a message of the delayed index; false when it has changed since the index was read.
func (p *Partition) delayed(k queue.DelayedKey, body bool) (m api.DelayedMessage, ok bool, err error) {
	if m.MessageHead, ok, err = p.reader.Head(k.Address); err != nil || !ok || m.VisibleAt != k.VisibleAt {
		return m, false, err
	}
	if body {
		m.Message, ok, err = p.reader.Message(k.Address)
	}
	return m, ok, err
}

// ChangeDelayed reschedules or cancels a message: apply decides whether the message is still what was seen.
func (p *Partition) ChangeDelayed(ctx context.Context, r api.ChangeDelayed) (queue.Stamp, error) {
	m, ok, err := p.reader.Message(r.Address)
	t := p.shardTime()
	now := t.Stamp
	switch {
	case err != nil:
		return 0, p.readFault(err)
	case !ok:
		return 0, code.New(code.UnknownMessage, "message %d does not exist: it was finished, purged, cancelled, or never published", uint64(r.Address))
	case m.VisibleAt <= now:
		return 0, code.New(code.Skipped, "message %d is not delayed, or has become due: nothing was changed", uint64(r.Address))
	}
	change := queue.DelayedChange{Address: r.Address, Expected: r.Expected}
	if change.Expected == 0 {
		change.Expected = m.VisibleAt
	}
	if !r.Cancel {
		if o, wait := p.reader.Meta().Options, uint64(r.Delay.Milliseconds()); wait > o.MaxDelayMs {
			return 0, p.dueTooLate(&o, wait, fmt.Sprintf("delay_ms: %d (%s)", wait, span(wait)))
		}
		if err := p.mayDelay(r.Delay); err != nil {
			return 0, err
		}
		change.NewVisibleAt = t.After(r.Delay)
		if err := mayReschedule(p.reader.Meta(), &m, change.NewVisibleAt, p.orAllow); err != nil {
			return 0, err
		}
	}
	res, err := p.carried(ctx, &queue.Retention{Stamp: now, Delayed: []queue.DelayedChange{change}})
	switch {
	case err != nil:
		return 0, err
	case len(res.Delayed) != 1:
		return 0, code.Maybe(code.Internal, nil, "the answer to a change of message %d cannot be read", uint64(r.Address))
	case res.Delayed[0] == code.Skipped:
		return 0, code.New(code.Skipped, "message %d is not due at the expected time any more: list the delayed messages and decide again", uint64(r.Address))
	case res.Delayed[0] != code.OK:
		return 0, &code.Error{Code: res.Delayed[0], Effect: code.EffectNone}
	}
	return change.NewVisibleAt, nil
}

// outlastsRetention says whether a message would be due only after the queue's retention age.
func outlastsRetention(o *queue.QueueOptions, delayMs uint64) bool {
	return o.RetainMs > 0 && delayMs >= o.RetainMs
}

// mayReschedule refuses a due time that a delayed message might not live to see.
func mayReschedule(meta queue.Meta, m *queue.StoredMessage, due queue.Stamp,
	orAllow func(*queue.QueueOptions, uint64) string) error {
	if due <= m.VisibleAt {
		return nil
	}
	wait := uint64(due - min(due, m.Stamp))
	if outlastsRetention(&meta.Options, wait) {
		return code.New(code.DelayTooLong, "delay_ms: the message would be due %s after its publish, and the queue "+
			"retains messages for %s: shorten the delay%s",
			span(wait), span(meta.Options.RetainMs), orAllow(&meta.Options, wait))
	}
	if meta.FormatLevel < queue.LevelLife && m.ExpiresAt != 0 && m.ExpiresAt <= due {
		return code.New(code.DelayTooLong, "delay_ms: the message would be due at %s and expires at %s: shorten the "+
			"delay, or upgrade and start every full host, so that the time to live moves too", at(due), at(m.ExpiresAt))
	}
	return nil
}

// countDelayed counts the delayed messages above a key. It reads only the index, and at most maxCounted keys.
func (p *Partition) countDelayed(after queue.DelayedKey) (n uint64, _ error) {
	const step, maxCounted = 1 << 12, 1 << 20
	for n < maxCounted {
		keys, err := p.reader.Due(after, queue.MaxStamp, step)
		if n += uint64(len(keys)); err != nil || len(keys) < step {
			return n, err
		}
		after = keys[step-1]
	}
	return n, nil
}
