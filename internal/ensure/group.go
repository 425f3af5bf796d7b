package ensure

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/filters"
	"github.com/tierq/tierq/queue/api/declare"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// FilterRule says what becomes of the filter of a group that exists.
type FilterRule struct {
	// Replace lets the declared filter narrow the group's. Otherwise the group's filter is only widened.
	Replace bool
	// FilterOption and ReplaceOption are the names that the two options have for the reader of a warning or a refusal.
	FilterOption, ReplaceOption string
}

// Group creates a group in every partition, or changes the options that want names. want must have a Config, whose
// filter is valid.
func Group(f Fleet, want *tierqv1.CreateGroupRequest, rule FilterRule, warn Warn) Round {
	warn.all(filters.Warnings(want.Config.Filter))
	return func(ctx context.Context) (again bool, err error) {
		first, even, err := findGroup(ctx, f, want)
		if err != nil {
			return false, err
		}
		if even {
			want, err := rule.apply(first, want, warn)
			if err != nil {
				return false, err
			}
			err = changeGroup(ctx, f, first, want)
			return overtaken(err) || code.Is(err, code.UnknownGroup), err
		}
		create := proto.CloneOf(want)
		if first != nil {
			create.Config = first.Config // A create makes the others follow partition 0. The next round compares.
		}
		made, err := f.CreateGroup(ctx, create)
		raced := code.Is(err, code.GroupExistsMismatch, code.MutationFenced, code.UnknownGroup)
		// An older host accepts somebody else's new group although that group overrides a named option.
		return raced || err == nil && (first != nil || len(declare.Group(made.GetConfig(), want.Config)) > 0), err
	}
}

// findGroup returns a group as partition 0 has it, or nil. even says that every partition has the group, with the same
// values of the named options. Otherwise a creation or a change is under way, or has failed half way.
func findGroup(ctx context.Context, f Fleet, want *tierqv1.CreateGroupRequest) (_ *tierqv1.Group, even bool, _ error) {
	q, err := f.LocateQueue(ctx, want.Queue)
	if err != nil {
		return nil, false, err
	}
	groups, err := f.ListGroups(ctx, want.Queue)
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

func changeGroup(ctx context.Context, f Fleet, have *tierqv1.Group, want *tierqv1.CreateGroupRequest) error {
	ds := declare.Group(have.Config, want.Config)
	if len(ds) == 0 {
		return nil
	}
	policy := cmp.Or(have.Config, &tierqv1.GroupConfig{})
	if policy.BackoffCapMs != 0 { // a cap rises with the first pause, as the default cap does
		policy.BackoffCapMs = max(policy.BackoffCapMs, want.Config.BackoffBaseMs)
	}
	declare.Merge(policy, want.Config)
	_, err := f.ConfigureGroup(ctx, want.Queue, want.Name, policy, have.ConfigVersion)
	return unchanged("group", want.Name, ds, err)
}

// apply returns want with a filter that also matches all that the group's filter matches, unless Replace is set. An old
// program that starts during a deploy must not take a new kind of message out of the group. A first filter is taken as
// it is, because no declaration can have removed one.
func (r FilterRule) apply(have *tierqv1.Group, want *tierqv1.CreateGroupRequest,
	warn Warn) (*tierqv1.CreateGroupRequest, error) {
	has, asked := have.Config.GetFilter(), want.Config.Filter
	if r.Replace || has.IsEmpty() || filters.Covers(asked, has) {
		return want, nil
	}
	union := filters.Union(has, asked)
	if union.Validate() != nil {
		return nil, code.New(code.GroupExistsMismatch, "group %q has another filter, and both do not fit into one: "+
			"set %s if the group needs only the messages of the new one", want.Name, r.ReplaceOption)
	}
	warn("the group keeps getting messages that "+r.FilterOption+" leaves out: "+r.ReplaceOption+" narrows the filter",
		union.Lines())
	want = proto.CloneOf(want)
	want.Config.Filter = cmp.Or(union, &tierqv1.Filter{})
	return want, nil
}
