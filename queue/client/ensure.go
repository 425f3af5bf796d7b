package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/filters"
	"github.com/tierq/tierq/queue/api/declare"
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
	return c.ensure(ctx, func(ctx context.Context) (again bool, err error) {
		have, err := c.LookUpQueue(ctx, name)
		if err != nil {
			return false, err
		}
		if have == nil {
			_, err := c.CreateQueue(ctx, proto.CloneOf(want))
			return code.Is(err, code.QueueExistsMismatch), err
		}
		err = c.changeQueue(ctx, have, want)
		return overtaken(err) || code.Is(err, code.UnknownQueue), err
	})
}

func (c *Client) changeQueue(ctx context.Context, have *tierqv1.Queue, want *tierqv1.CreateQueueRequest) (err error) {
	ds := declare.Queue(have, want)
	if ds.Need(declare.Recreate) {
		return declare.QueueRefusal(want.Name, ds)
	}
	if ds.Need(declare.Configure) {
		options := orNew(have.Options)
		declare.Merge(options, want.Options)
		_, err = c.ConfigureQueue(ctx, want.Name, options)
	}
	if err == nil && ds.Need(declare.Grow) {
		var grown *tierqv1.GrowQueueResponse
		grown, err = c.growQueue(ctx, &tierqv1.GrowQueueRequest{Queue: want.Name, Partitions: want.Partitions})
		for _, warning := range grown.GetWarnings() {
			c.warn(warning, zap.String("queue", want.Name))
		}
	}
	return unchanged("queue", want.Name, ds, err)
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
	for _, warning := range filters.Warnings(want.Config.Filter) {
		c.warn(warning, zap.String("queue", queue), zap.String("group", want.Name))
	}
	return c.ensure(ctx, func(ctx context.Context) (again bool, err error) {
		first, even, err := c.findGroup(ctx, want)
		if err != nil {
			return false, err
		}
		if even {
			want := want
			if !spec.ReplaceFilter {
				if want, err = c.widened(first, want); err != nil {
					return false, err
				}
			}
			err = c.changeGroup(ctx, first, want)
			return overtaken(err) || code.Is(err, code.UnknownGroup), err
		}
		create := proto.CloneOf(want)
		if first != nil {
			create.Config = first.Config // A create makes the others follow partition 0. The next round compares.
		}
		made, err := c.CreateGroup(ctx, create)
		raced := code.Is(err, code.GroupExistsMismatch, code.MutationFenced, code.UnknownGroup)
		// An older host accepts somebody else's new group although that group overrides a named option.
		return raced || err == nil && (first != nil || len(declare.Group(made.GetConfig(), want.Config)) > 0), err
	})
}

// findGroup returns a group as partition 0 has it, or nil. even says that every partition has the group, with the same
// values of the named options. Otherwise a creation or a change is under way, or has failed half way.
func (c *Client) findGroup(ctx context.Context,
	want *tierqv1.CreateGroupRequest) (_ *tierqv1.Group, even bool, _ error) {
	q, err := c.LocateQueue(ctx, want.Queue)
	if err != nil {
		return nil, false, err
	}
	groups, err := c.ListGroups(ctx, want.Queue)
	at := slices.IndexFunc(groups, func(g *tierqv1.Group) bool { return g.Name == want.Name && g.Partition == 0 })
	if at < 0 {
		return nil, false, err
	}
	first := groups[at] // The sum over the partitions has the policy of the first.
	differences := declare.Group(first.Config, want.Config)
	uneven := slices.ContainsFunc(first.Partitions, func(g *tierqv1.Group) bool {
		return !slices.Equal(differences, declare.Group(g.Config, want.Config))
	})
	return first, !uneven && max(len(first.Partitions), 1) >= len(q.Partitions), nil
}

func (c *Client) changeGroup(ctx context.Context, have *tierqv1.Group, want *tierqv1.CreateGroupRequest) error {
	ds := declare.Group(have.Config, want.Config)
	if len(ds) == 0 {
		return nil
	}
	policy := orNew(have.Config)
	if policy.BackoffCapMs != 0 { // a cap rises with the first pause, as the default cap does
		policy.BackoffCapMs = max(policy.BackoffCapMs, want.Config.BackoffBaseMs)
	}
	declare.Merge(policy, want.Config)
	_, err := c.ConfigureGroup(ctx, want.Queue, want.Name, policy, have.ConfigVersion)
	return unchanged("group", want.Name, ds, err)
}

// ensure repeats a round of reading and changing while the round asks for that, until ctx or CallTimeout ends.
func (c *Client) ensure(ctx context.Context, round func(context.Context) (again bool, err error)) error {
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

// overtaken reports whether somebody else has made a change first, or the outcome is unknown. A new look tells more.
func overtaken(err error) bool {
	e := code.Of(err)
	return e != nil && (e.Code == code.MutationFenced || e.Effect == code.EffectMaybe)
}

// unchanged adds to the error of a change what was to be changed.
func unchanged(what, name string, ds declare.Differences, err error) error {
	if err == nil {
		return nil
	}
	e := *callError(err)
	e.Text = fmt.Sprintf("change %s %q (%v): %s", what, name, ds, cmp.Or(e.Text, e.Code.Info().Text))
	return &e
}

func orNew[T any](p *T) *T {
	if p == nil {
		return new(T)
	}
	return p
}
