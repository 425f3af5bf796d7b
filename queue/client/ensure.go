package client

import (
	"context"
	"slices"

	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/ensure"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// EnsureQueue creates a queue, or changes the options that spec names. Call it at every start, from any number of
// instances at once. If nothing differs it only reads, and the role produce or consume is enough; a change needs admin.
//
// A greater number of partitions begins a growth, which EnsureQueue does not wait for. If an option differs that cannot
// change, the error is QUEUE_EXISTS_MISMATCH and nothing is changed. After any error the call may be repeated.
func (c *Client) EnsureQueue(ctx context.Context, name string, spec QueueSpec) error {
	want, e := spec.request(name)
	if e != nil {
		return e
	}
	return c.ensure(ctx, ensure.Queue(ensuring{c}, want, c.warnOf(zap.String("queue", name))))
}

// EnsureGroup creates a consumer group in every partition of a queue, or changes the options that spec names; the name
// "" is the default group. Call it at every start, from any number of instances at once. If nothing differs it only
// reads, and the role consume is enough; a change needs admin.
//
// A named option takes effect: MaxAttempts or DeadAtReceive ends a group's UnlimitedAttempts, and Backoff,
// BackoffFactor or BackoffCap ends its Delays, unless spec names those too. A group that exists keeps its position, its
// home and a pause, and its filter is only widened unless spec.ReplaceFilter is set. After any error the call may be
// repeated.
func (c *Client) EnsureGroup(ctx context.Context, queue, name string, spec GroupSpec) error {
	want, e := spec.request(queue, name)
	if e != nil {
		return e
	}
	rule := ensure.FilterRule{
		Replace: spec.ReplaceFilter, FilterOption: "GroupSpec.Filter", ReplaceOption: "GroupSpec.ReplaceFilter",
	}
	warn := c.warnOf(zap.String("queue", queue), zap.String("group", want.Name))
	return c.ensure(ctx, ensure.Group(ensuring{c}, want, rule, warn))
}

// ensuring is an ensure.Fleet.
type ensuring struct{ *Client }

func (c ensuring) Grow(ctx context.Context, req *tierqv1.GrowQueueRequest) (*tierqv1.GrowQueueResponse, error) {
	return c.growQueue(ctx, req)
}

// warnOf logs the warnings of a declaration with the fields that name it.
func (c *Client) warnOf(names ...zap.Field) ensure.Warn {
	return func(text string, filter []string) {
		fields := slices.Clone(names)
		if filter != nil {
			fields = append(fields, zap.Strings("filter", filter))
		}
		c.warn(text, fields...)
	}
}

// ensure repeats a round of reading and changing while the round asks for that, until ctx or CallTimeout ends.
func (c *Client) ensure(ctx context.Context, round ensure.Round) error {
	ctx, cancel := c.bound(ctx, how{})
	defer cancel()
	t := &tries{c: c}
	for n := 0; ; n++ {
		again, err := round(ctx)
		if e := code.Of(err); e != nil {
			if t.last == nil || ctx.Err() == nil {
				t.last = e
			}
			t.maybe = t.maybe || e.Effect == code.EffectMaybe
		}
		switch {
		case err == nil && !again:
			return nil
		case !again && ctx.Err() == nil:
			return sticky(t.last, t.maybe)
		case c.sleep(ctx, c.jitter(c.opts.RetryBase, c.opts.RetryCap, n)) != nil:
			return t.outOfTime(ctx)
		}
	}
}

func orNew[T any](p *T) *T {
	if p == nil {
		return new(T)
	}
	return p
}
