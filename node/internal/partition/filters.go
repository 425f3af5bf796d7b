package partition

import (
	"context"
	"slices"
	"strings"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Lately says whether something happened so recently that the doctor still hears of it. The stamp 0 means never.
func (p *Partition) Lately(at queue.Stamp) bool { return at != 0 && p.raft.Stamp() < at+queue.Hour }

// UnmatchedLately says whether the partition has lately removed a message that no group's filter matches.
func (p *Partition) UnmatchedLately() bool { return p.Lately(p.reader.Meta().UnmatchedAt) }

// unsiftedUpTo says whether a message up to an address waits for the filter of some group, or for a review.
func (p *Partition) unsiftedUpTo(a queue.Address) bool {
	if m := p.reader.Meta(); m.ReviewFrom < min(m.ReviewTo, a) {
		return true
	}
	return slices.ContainsFunc(p.reader.Groups(), func(g queue.GroupInfo) bool {
		return g.Unsifted != 0 && g.Unsifted <= a
	})
}

// siftForChange readies the group for another filter. A group knows only two, so the sift must have come to the last
// change.
func (g Group) siftForChange(ctx context.Context) error {
	ctx, cancel := Briefly(ctx)
	defer cancel()
	for info := g.info; info.Unsifted != 0 && info.Unsifted <= info.FilterFrom; info, _ = g.p.reader.Group(info.ID) {
		_, err := g.p.carried(ctx, &queue.Retention{Stamp: g.p.raft.Stamp()})
		if ctx.Err() != nil {
			return &code.Error{Code: code.Backpressure, Effect: code.EffectNone, RetryAfterMs: 200,
				Text: "the group's former filter is still being applied to its backlog: repeat after a pause"}
		}
		if err != nil {
			return notBegun(err)
		}
	}
	return nil
}

// filtered explains a message that the group's filter keeps out; false if it does not, or nobody can tell any more.
func (x *explainer) filtered(a queue.Address) (bool, error) {
	s := queue.Search{From: a, To: a, Unmatched: true, Count: true}
	kept, err := x.p.reader.Search(s)
	s.OrSkippedBy = x.group.ID
	skipped, skippedErr := x.p.reader.Search(s)
	var why string
	if finished, _ := x.p.reader.Finished(x.group.ID, a); err == nil && kept.Matched > 0 && finished {
		why = "no group's filter has matched it, so it is kept as unmatched: once the group's filter matches it, "
	} else if skippedErr == nil && skipped.Matched > kept.Matched {
		why = "an earlier filter of the group has skipped it: "
	}
	if why != "" {
		q, _ := x.p.named()
		x.say("filtered", "%s", advice.Within(advice.Named(q.Tenant),
			why+advice.Command("tierq message recover %s --group %s --all", q.Name, x.group.Name)+" delivers it"))
		return true, nil
	}
	filtered, err := x.p.reader.Filtered(x.group.ID, a)
	switch {
	case !filtered:
	case a <= x.group.FilterFrom || x.group.Config.Filter == "":
		x.say("filtered", "the filter that the group had when the message was published does not match it")
	default:
		x.say("filtered", "the group's filter %q does not match it: a changed filter holds for later messages, and "+
			"after a reset for all stored ones", strings.Join(api.ProtoFilter(x.group.Config.Filter).Lines(), " or "))
	}
	return filtered, x.p.readFault(err)
}
