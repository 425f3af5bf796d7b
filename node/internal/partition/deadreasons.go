package partition

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// MaxDeadReasons bounds the reasons that MergeDeadReasons lists.
	MaxDeadReasons = 100
	// maxTalliedReasons bounds the reasons that one partition counts apart, and so the memory of a count.
	maxTalliedReasons = 1000
)

// DeadReason describes the dead letters that have exactly one reason.
type DeadReason struct {
	// Reason is valid UTF-8, and may be empty. As a reason prefix it also selects longer reasons that begin with it.
	Reason      string
	Count       uint64
	MaxAttempts uint32
	// First and Last are the earliest and the latest time of death.
	First, Last queue.Stamp
}

// DeadReasons is a count of dead letters by reason.
type DeadReasons struct {
	// Reasons has the most frequent first, and equally frequent ones in the order of their text.
	Reasons []DeadReason
	// Counted is the sum of Other and the counts in Reasons.
	Counted, Other uint64
	// Incomplete is set if there are dead letters that were not counted.
	Incomplete bool
}

// CountDeadReasons counts the group's first limit dead letters by reason, on any replica. It reads no bodies.
//
// The result lists at most 1,000 reasons with exact counts, among them each reason that more than a thousandth of the
// counted letters have. A reason that is not valid UTF-8 counts as other, because no answer or request could carry it.
// Like ListDead, the call ends with what it has EndMargin before the deadline of ctx; if the second scan that over
// 1,000 reasons need is cut short, the first 1,000 are listed. If ctx ends, the error is DeadlineExceeded.
func (g Group) CountDeadReasons(ctx context.Context, limit int) (DeadReasons, error) {
	all, frequent := reasonTally{}, frequentReasons{}
	counted, more, err := g.scanDead(ctx, limit, func(d *queue.DeadLetter) {
		all.add(d)
		frequent.add(d.Reason)
	})
	if err != nil {
		return DeadReasons{}, err
	}
	if len(all) == maxTalliedReasons {
		// Reasons with an id in their text may have filled the tally before a frequent reason came.
		again := frequent.tally()
		recounted, left, err := g.scanDead(ctx, counted, again.add)
		if err != nil {
			return DeadReasons{}, err
		}
		if recounted == counted { // Otherwise the time has run out, or dead letters have gone.
			all, more = again, more || left
		}
	}
	return all.result(uint64(counted), more, maxTalliedReasons), nil
}

// scanDead visits up to limit dead letters, without their messages. It returns how many, and whether more follow.
func (g Group) scanDead(ctx context.Context, limit int, visit func(*queue.DeadLetter)) (n int, more bool, err error) {
	for from := queue.Address(1); ; {
		page, next, err := g.p.reader.DeadLetters(g.info.ID, from, min(limit-n, deadBatch), false)
		if err := g.p.readFault(err); err != nil {
			return 0, false, err
		}
		if err := ctx.Err(); err != nil {
			return 0, false, &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: err}
		}
		for i := range page {
			visit(&page[i])
		}
		n, from = n+len(page), next
		if next == 0 || n >= limit || short(ctx) {
			return n, next != 0, nil
		}
	}
}

// MergeDeadReasons adds up the counts of partitions, and lists the MaxDeadReasons most frequent reasons. The result
// does not depend on the order of parts, and may itself be a part. Letters that a part counts as other stay other.
func MergeDeadReasons(parts ...DeadReasons) DeadReasons {
	all, counted, incomplete := reasonTally{}, uint64(0), false
	for _, part := range parts {
		counted, incomplete = counted+part.Counted, incomplete || part.Incomplete
		for _, r := range part.Reasons {
			all[r.Reason] = all[r.Reason].plus(r)
		}
	}
	return all.result(counted, incomplete, MaxDeadReasons)
}

func (r DeadReason) plus(o DeadReason) DeadReason {
	if r.Count == 0 {
		return o
	}
	return DeadReason{
		Reason: r.Reason, Count: r.Count + o.Count, MaxAttempts: max(r.MaxAttempts, o.MaxAttempts),
		First: min(r.First, o.First), Last: max(r.Last, o.Last),
	}
}

// reasonTally holds exact counts by reason. An entry with a count of 0 only reserves a place.
type reasonTally map[string]DeadReason

// add counts a dead letter if its reason has a place or finds one.
func (t reasonTally) add(d *queue.DeadLetter) {
	if r, ok := t[d.Reason]; ok || len(t) < maxTalliedReasons {
		one := DeadReason{Reason: d.Reason, Count: 1, MaxAttempts: d.Attempts, First: d.DeadAt, Last: d.DeadAt}
		t[d.Reason] = r.plus(one)
	}
}

// result lists the most frequent reasons, at most limit. The rest of the counted letters are the others.
func (t reasonTally) result(counted uint64, incomplete bool, limit int) DeadReasons {
	list := slices.DeleteFunc(slices.Collect(maps.Values(t)), func(r DeadReason) bool {
		return r.Count == 0 || !utf8.ValidString(r.Reason)
	})
	slices.SortFunc(list, func(a, b DeadReason) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Reason, b.Reason))
	})
	out := DeadReasons{Reasons: list[:min(len(list), limit)], Counted: counted, Other: counted, Incomplete: incomplete}
	for _, r := range out.Reasons {
		out.Other -= r.Count
	}
	return out
}

// frequentReasons is a Misra–Gries summary: in maxTalliedReasons entries it retains each reason whose share is above
// 1/maxTalliedReasons. Its counts are too low, so only a second scan can tell the true ones.
type frequentReasons map[string]int

func (f frequentReasons) add(reason string) {
	if f[reason] > 0 || len(f) < maxTalliedReasons {
		f[reason]++
		return
	}
	for r := range f {
		if f[r]--; f[r] == 0 {
			delete(f, r)
		}
	}
}

// tally returns an empty tally with a place for each retained reason.
func (f frequentReasons) tally() reasonTally {
	t := reasonTally{}
	for reason := range f {
		t[reason] = DeadReason{}
	}
	return t
}
