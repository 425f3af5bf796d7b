package route

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// sumGroup sums a group over its partitions.
func sumGroup(parts []*tierqv1.Group) *tierqv1.Group {
	sum := proto.Clone(parts[0]).(*tierqv1.Group)
	sum.Partitions, sum.Account, sum.Ends = parts, SumAccounts(parts), sumEnds(parts)
	for _, g := range parts[1:] {
		sum.Unfinished += g.GetUnfinished()
		sum.Acked += g.GetAcked()
		sum.Dead += g.GetDead()
		sum.Retrying += g.GetRetrying()
		sum.InFlight += g.GetInFlight()
		sum.WaitingReceives += g.GetWaitingReceives()
		sum.Exported += g.GetExported()
		sum.Expired += g.GetExpired()
		sum.Purged += g.GetPurged()
		sum.Cancelled += g.GetCancelled()
		sum.Skipped += g.GetSkipped()
		sum.Sifting = sum.Sifting || g.GetSifting()
		sum.LostLately = sum.LostLately || g.GetLostLately()
		sum.RetriesTotal += g.GetRetriesTotal()
		sum.DeadTotal += g.GetDeadTotal()
		sum.RedrivenTotal += g.GetRedrivenTotal()
		sum.Exports += g.GetExports()
		sum.HomeUnheard = sum.HomeUnheard || g.GetHomeUnheard()
		if sum.Parked == nil {
			sum.Parked = g.GetParked()
		}
		if g.GetOldestAgeMs() > sum.GetOldestAgeMs() {
			sum.OldestAgeMs, sum.OldestAddress = g.GetOldestAgeMs(), g.GetOldestAddress()
		}
	}
	return sum
}

// MergeGroups puts the lists of all partitions together, by name, in the order of the first partition that has it.
func MergeGroups[List interface{ GetGroups() []*tierqv1.Group }](lists []List) []*tierqv1.Group {
	var names []string
	byName := map[string][]*tierqv1.Group{}
	for _, list := range lists {
		for _, g := range list.GetGroups() {
			if byName[g.GetName()] == nil {
				names = append(names, g.GetName())
			}
			byName[g.GetName()] = append(byName[g.GetName()], g)
		}
	}
	out := make([]*tierqv1.Group, len(names))
	for i, name := range names {
		out[i] = sumGroup(byName[name])
	}
	return out
}

// MergeQueue sums a queue over its partitions. What only a partition's leader knows of it is in its own part.
func MergeQueue(parts []*tierqv1.DescribeQueueResponse) *tierqv1.DescribeQueueResponse {
	sum := proto.CloneOf(parts[0].GetQueue())
	queues := make([]*tierqv1.Queue, len(parts))
	for i, part := range parts {
		q := part.GetQueue()
		queues[i] = q
		if i < len(sum.Partitions) && i < len(q.GetPartitions()) {
			sum.Partitions[i] = q.Partitions[i]
		}
		if i > 0 {
			sum.Messages += q.GetMessages()
			sum.Bytes += q.GetBytes()
			sum.Delayed += q.GetDelayed()
			sum.Unmatched += q.GetUnmatched()
			sum.Schedules += q.GetSchedules()
			sum.LastAddress = max(sum.LastAddress, q.GetLastAddress())
		}
	}
	sum.Groups = MergeGroups(queues)
	return &tierqv1.DescribeQueueResponse{Queue: sum}
}

// MergeConsumers puts together what the homes of all partitions know of a group's consumers.
func MergeConsumers(parts []*tierqv1.ListConsumersResponse) *tierqv1.ListConsumersResponse {
	out := &tierqv1.ListConsumersResponse{HomeHost: parts[0].GetHomeHost(), HomeApi: parts[0].GetHomeApi(), Epoch: parts[0].GetEpoch()}
	byName := map[string]*tierqv1.Consumer{}
	for _, p := range parts {
		out.InFlight += p.GetInFlight()
		out.MaxInFlight += p.GetMaxInFlight()
		out.WaitingReceives += p.GetWaitingReceives()
		for _, c := range p.GetConsumers() {
			sum := byName[c.GetName()]
			if sum == nil {
				sum = &tierqv1.Consumer{Name: c.GetName()}
				byName[c.GetName()] = sum
				out.Consumers = append(out.Consumers, sum)
			}
			sum.InFlight += c.GetInFlight()
			sum.Active = sum.Active || c.GetActive()
			sum.Messages = append(sum.Messages, c.GetMessages()...)
		}
	}
	return out
}

// MergeExplanations explains a group by its worst partition, with the counts of all.
func MergeExplanations(parts []*tierqv1.ExplainGroupResponse) *tierqv1.ExplainGroupResponse {
	worst := parts[0]
	for _, p := range parts {
		if slices.Index(verdicts, p.GetVerdict()) < slices.Index(verdicts, worst.GetVerdict()) {
			worst = p
		}
	}
	out := proto.Clone(worst).(*tierqv1.ExplainGroupResponse)
	out.Text = fmt.Sprintf("partition %d: %s", out.GetPartition(), out.GetText())
	out.Ready, out.InFlight, out.Retrying, out.BlockedKeys, out.BlockedMessages, out.Unresolved, out.WaitingReceives, out.Unfinished, out.Dead = 0, 0, 0, 0, 0, 0, 0, 0, 0
	for _, p := range parts {
		out.Ready += p.GetReady()
		out.InFlight += p.GetInFlight()
		out.Retrying += p.GetRetrying()
		out.BlockedKeys += p.GetBlockedKeys()
		out.BlockedMessages += p.GetBlockedMessages()
		out.Unresolved += p.GetUnresolved()
		out.WaitingReceives += p.GetWaitingReceives()
		out.Unfinished += p.GetUnfinished()
		out.Dead += p.GetDead()
	}
	out.Partitions, out.Account, out.Ends = parts, SumAccounts(parts), sumEnds(parts)
	if out.Verdict == "idle" && out.Ends != nil { // All partitions are idle, and any of them may have lost messages.
		out.Text = IdleText(out.Ends)
	}
	return out
}

// verdicts are those that one partition gives last, in the order in which it tries them. Any other verdict says that
// the partition is held up as a whole, and goes before these.
var verdicts = []string{
	"ready", "held", "rate-limit", "key-limit", "leased", "retrying", "delayed", "blocked",
	"dead-letters-parked", "idle",
}

// MergeDelayed merges a page of each partition by due time, then partition, then address.
func MergeDelayed(parts []*tierqv1.ListDelayedResponse, limit int) *tierqv1.ListDelayedResponse {
	out, more := &tierqv1.ListDelayedResponse{}, false
	end := &tierqv1.DelayedPosition{VisibleUnixMs: math.MaxUint64} // where the pages that are cut go on, the first one
	for _, p := range parts {
		out.Total += p.GetTotal()
		out.NotDue += p.GetNotDue()
		out.Messages = append(out.Messages, p.GetMessages()...)
		if next := p.GetNext(); next != nil {
			more = true
			if comparePositions(next, end) < 0 {
				end = next
			}
		}
	}
	at := func(d *tierqv1.DelayedMessage) *tierqv1.DelayedPosition {
		return &tierqv1.DelayedPosition{VisibleUnixMs: d.GetVisibleUnixMs(), Partition: d.GetPartition(), Address: d.GetAddress()}
	}
	slices.SortFunc(out.Messages, func(a, b *tierqv1.DelayedMessage) int { return comparePositions(at(a), at(b)) })
	// Behind the end of a page that is cut, its partition may have more.
	if i := slices.IndexFunc(out.Messages, func(d *tierqv1.DelayedMessage) bool { return comparePositions(at(d), end) > 0 }); i >= 0 {
		out.Messages = out.Messages[:i]
	}
	if len(out.Messages) > limit {
		out.Messages, more = out.Messages[:limit], true
		end = at(out.Messages[limit-1])
	}
	if more {
		out.Next = end
	}
	return out
}

func comparePositions(a, b *tierqv1.DelayedPosition) int {
	return cmp.Or(cmp.Compare(a.GetVisibleUnixMs(), b.GetVisibleUnixMs()), cmp.Compare(a.GetPartition(), b.GetPartition()), cmp.Compare(a.GetAddress(), b.GetAddress()))
}

// MergeGroup merges answers that hold nothing but a group, in a field of that name. A single answer stays as it is.
func MergeGroup[Resp interface {
	proto.Message
	GetGroup() *tierqv1.Group
}](parts []Resp) Resp {
	if len(parts) > 1 {
		groups := make([]*tierqv1.Group, len(parts))
		for i, p := range parts {
			groups[i] = p.GetGroup()
		}
		first := parts[0].ProtoReflect()
		first.Set(first.Descriptor().Fields().ByName("group"), protoreflect.ValueOf(sumGroup(groups).ProtoReflect()))
	}
	return parts[0]
}

// IsLaterRound orders rounds by log index if both have an index, because the hosts' clocks may differ.
func IsLaterRound(a, b *tierqv1.CheckRound) bool {
	if a.GetIndex() != 0 && b.GetIndex() != 0 && a.Index != b.Index {
		return a.Index > b.Index
	}
	return a.GetBeganUnixMs() > b.GetBeganUnixMs()
}
