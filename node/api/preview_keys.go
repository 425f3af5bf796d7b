package api

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Each partition keeps the rate tokens, holds and leases of its keys. A key's limits therefore hold only while all its
// messages are in one partition. This file warns of the changes after which they are not.

// checkGrowth refuses what the catalog would refuse whatever the fleet's state.
func checkGrowth(to uint32, q QueueInfo) error {
	switch have := len(q.Partitions); {
	case int(to) == have:
	case q.Options.Ordering == queue.OrderKey:
		return code.New(code.InvalidArgument, "partitions: a queue with key order cannot get more, because its keys "+
			"would move: create a larger queue")
	case int(to) < have || to > tierqv1.MaxPartitions:
		return code.New(code.InvalidArgument, "partitions: %d, and the queue has %d: use %[2]d to %d", to, have,
			tierqv1.MaxPartitions)
	}
	return nil
}

// splitsKeys reports whether a group gets per-key limits in a queue that can have a key's messages in several
// partitions.
func splitsKeys(g *tierqv1.GroupPreview, q QueueInfo) bool {
	return g.GetPerKeyLimits() && len(q.Partitions) > 1 && q.Options.Ordering != queue.OrderKey
}

// previewLimits asks for the group's messages that are outside the partition of their key, if that matters.
func previewLimits(r *Preview, g *tierqv1.GroupPreview, q QueueInfo) *Preview {
	if !splitsKeys(g, q) {
		return nil
	}
	r.Group, r.Query.To = groupName(g.GetName()), queue.MaxAddress
	r.Query.Key = func(key []byte) bool {
		return len(key) > 0 && tierqv1.PartitionOfKey(key, uint32(len(q.Partitions))) != *r.Partition
	}
	return r
}

// keyWarnings returns the warnings of a preview. misplaced counts the messages outside the partition of their key.
func (s previewService) keyWarnings(ctx context.Context, m *tierqv1.PreviewRequest, q QueueInfo,
	misplaced uint64) (warnings []string, _ error) {
	if to := m.GetGrowQueue(); int(to) > len(q.Partitions) && to != q.GrowingTo {
		return s.growthWarnings(ctx, q, to)
	}
	if name := m.GetPutSchedule(); name != "" {
		return s.newScheduleWarnings(ctx, q, name)
	}
	if !splitsKeys(m.GetCreateGroup(), q) && !splitsKeys(m.GetConfigureGroup(), q) {
		return nil, nil
	}
	if misplaced > 0 {
		warnings = append(warnings, fmt.Sprintf("%d unfinished message(s) of queue %s are not in the partition of "+
			"their key, as after a growth: until they are finished, their keys get the per-key limits once in each "+
			"partition", misplaced, q.Name))
	}
	more, err := s.scheduleWarnings(ctx, q, uint32(len(q.Partitions)))
	return append(warnings, more...), err
}

// keyedGroups names the groups of a queue that keep something for each key.
type keyedGroups struct{ rated, bounded, held []string }

func (s previewService) keyedGroups(ctx context.Context, q QueueInfo) (k keyedGroups, _ error) {
	groups, err := groupService(s).groupsIn(ctx, q.Name, 0)
	if err != nil {
		return k, err
	}
	for name, g := range groups {
		limits := limitsOf(g.GetConfig().GetLimits())
		if limits.RatePerKey.Count != 0 {
			k.rated = append(k.rated, name)
		}
		if limits.MaxInFlightPerKey != 0 {
			k.bounded = append(k.bounded, name)
		}
		if !limits.PerKey() && !g.GetConfig().GetFair() { // Only such a group can hold a key.
			continue
		}
		if has, err := s.holdsAKey(ctx, q.Name, name); err != nil {
			return k, err
		} else if has {
			k.held = append(k.held, name)
		}
	}
	return k, nil
}

func (s previewService) growthWarnings(ctx context.Context, q QueueInfo, to uint32) (warnings []string, _ error) {
	k, err := s.keyedGroups(ctx, q)
	if err != nil {
		return nil, err
	}
	warn := func(names []string, format string) {
		if len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf("a key that moves to another partition of queue %s "+format,
				q.Name, someOf("group", names)))
		}
	}
	warn(k.rated, "starts there with a full rate per key in %s, and has that rate in both partitions until its "+
		"older messages are finished")
	warn(k.bounded, "can have twice its maximum in flight in %s until its older messages are finished")
	warn(k.held, "leaves its hold in %s behind, so its new messages are delivered")
	if len(warnings) == 0 {
		return nil, nil
	}
	more, err := s.scheduleWarnings(ctx, q, to)
	return append(warnings, more...), err
}

// newScheduleWarnings warns if a schedule publishes outside the partition of its key, and a group limits or holds keys.
func (s previewService) newScheduleWarnings(ctx context.Context, q QueueInfo, name string) ([]string, error) {
	n := max(uint32(len(q.Partitions)), q.GrowingTo)
	if q.Options.Ordering == queue.OrderKey || !ScheduleLeavesItsKey(name, n) {
		return nil, nil
	}
	k, err := s.keyedGroups(ctx, q)
	if err != nil || len(k.rated)+len(k.bounded)+len(k.held) == 0 {
		return nil, err
	}
	return []string{SchedulesApart(q.Name, name)}, nil
}

// ScheduleLeavesItsKey reports whether a schedule publishes to another partition than a producer with the same key, in
// a queue of n partitions without key order.
func ScheduleLeavesItsKey(name string, n uint32) bool {
	return PartitionOfSchedule(name, queue.OrderNone, int(n)) != tierqv1.PartitionOfKey([]byte(name), n)
}

// SchedulesApart is the warning about schedules for which ScheduleLeavesItsKey holds.
func SchedulesApart(queueName string, names ...string) string {
	return fmt.Sprintf("the messages of %s of queue %s go to partition 0, and other messages with the same key go to "+
		"another partition, so the key's limits and holds apply to each separately: if producers use that key too, "+
		"let them name partition 0, or use a queue with key order or with one partition",
		someOf("schedule", names), queueName)
}

func (s previewService) holdsAKey(ctx context.Context, queueName, group string) (bool, error) {
	for m := (&tierqv1.ListHoldsRequest{Queue: queueName, Group: group}); s.groupHolds != nil; {
		page, err := route.Call(ctx, holdService(s).ListHolds, m)
		found := slices.ContainsFunc(page.GetHolds(), func(h *tierqv1.Hold) bool { return len(h.Key) > 0 })
		if found || page.GetNextPosition() == 0 {
			return found, err
		}
		m.FromPartition, m.FromPosition = page.NextPartition, page.NextPosition
	}
	return false, nil
}

// scheduleWarnings names the schedules that publish outside the partition that their key has among n.
func (s previewService) scheduleWarnings(ctx context.Context, q QueueInfo, n uint32) ([]string, error) {
	var names []string
	for after, more := "", s.schedules != nil; more; more = after != "" {
		page, err := route.Call(ctx, scheduleService(s).ListSchedules,
			&tierqv1.ListSchedulesRequest{Queue: q.Name, After: after, Limit: maxSchedulePage})
		if err != nil {
			return nil, err
		}
		for _, one := range page.Schedules {
			if one.Partition != tierqv1.PartitionOfKey([]byte(one.Name), n) {
				names = append(names, one.Name)
			}
		}
		after = page.NextAfter
	}
	if len(names) == 0 {
		return nil, nil
	}
	return []string{SchedulesApart(q.Name, names...)}, nil
}

// someOf names the first few of a list, as in "groups a, b, c and 2 more". It sorts the list.
func someOf(kind string, names []string) string {
	const most = 3
	switch slices.Sort(names); {
	case len(names) == 1:
		return kind + " " + names[0]
	case len(names) <= most:
		return kind + "s " + strings.Join(names, ", ")
	}
	return fmt.Sprintf("%ss %s and %d more", kind, strings.Join(names[:most], ", "), len(names)-most)
}
