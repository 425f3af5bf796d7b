package definitions

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// lenient returns the options that a queue has while groups change: those of want, except that the queue removes and
// delivers no message that either have or want would keep.
func lenient(have, want *tierqv1.QueueOptions) *tierqv1.QueueOptions {
	const log = tierqv1.QueueMode_QUEUE_MODE_LOG
	o := proto.CloneOf(want)
	o.Paused = have.Paused || want.Paused
	if have.Mode == log {
		o.Mode = log
	}
	if want.Overflow == tierqv1.Overflow_OVERFLOW_DROP_OLDEST {
		o.Overflow = have.Overflow
	}
	o.MaxBytes, o.MaxMessages = looser(have.MaxBytes, want.MaxBytes), looser(have.MaxMessages, want.MaxMessages)
	o.TtlMs, o.RetainMs = looser(have.TtlMs, want.TtlMs), looser(have.RetainMs, want.RetainMs)
	o.RetainBytes = looser(have.RetainBytes, want.RetainBytes)
	o.RetainMessages = looser(have.RetainMessages, want.RetainMessages)
	o.KeepUnmatchedMs = larger(have.KeepUnmatchedMs, want.KeepUnmatchedMs, queue.DefaultKeepUnmatchedMs)
	o.KeepUnmatchedBytes = larger(have.KeepUnmatchedBytes, want.KeepUnmatchedBytes, queue.DefaultKeepUnmatchedBytes)
	return o
}

// larger takes 0 for a default.
func larger(have, want, byDefault uint64) uint64 {
	if cmp.Or(have, byDefault) > cmp.Or(want, byDefault) {
		return have
	}
	return want
}

// looser takes 0 for no limit.
func looser(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

// tightening is a change of a queue whose new options are not lenient.
type tightening struct {
	at   int // in Plan.Changes
	have *tierqv1.Queue
	want *tierqv1.CreateQueueRequest
}

// postpone makes a planned change set lenient options, and plans the file's options for the end.
func (t *tenantPlanner) postpone(q tightening) {
	final, between := q.want.Options, lenient(q.have.Options, q.want.Options)
	q.want.Options = between // The planned change reads them when it runs.
	last := t.Changes[q.at]
	t.Changes[q.at].Interim, last.stage = true, stageTighten
	last.do = func(ctx context.Context) error {
		now, err := t.client.LookUpQueue(ctx, q.have.Name)
		if err != nil {
			return err
		}
		if now == nil || len(differences(now.Options, between)) > 0 {
			return errOvertaken
		}
		final.Version = now.Options.GetVersion()
		_, err = t.client.ConfigureQueue(ctx, q.have.Name, final)
		return err
	}
	t.add(last)
}

// KeepsLess reports whether a change of a queue's options can delete stored messages.
func KeepsLess(have, want *tierqv1.QueueOptions) bool { return api.KeepsLess(have, want) }
