package usermodel

import (
	"fmt"
	"math"
	"slices"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// expectation is what the commands of a race leave of one message for one group.
type expectation struct {
	// ends is asAcked if the message must come, and lacks asAcked if it must never come.
	ends terms
	// No receive that has begun after the number since, and has ended before until, may bring the message.
	since, until int64
	why          string
	// removal is a command that may have removed the message while a consumer had it, and taken says that it has.
	removal interval
	taken   bool
	// forgotten says that a reset has taken the message out of the group's counts, and mayBeForgotten that it may have.
	// If the reset was repeated, its second attempt has also forgotten what the first one has removed.
	forgotten, mayBeForgotten, repeated bool
	// discarded says that a command may have ended the message for good, although no group has processed it.
	discarded bool
}

// effect changes the expectations after a command's answer. It is called when the race is over.
type effect func(*team, *entry, *expectation)

func (a *actor) expect(f effect) { a.r.locked(func() { a.r.effects = append(a.r.effects, f) }) }

// bar keeps the message from the receives that begin after a command's answer. If the message was published after that
// answer, it is kept from waiting receives too.
func (x *expectation) bar(e *entry, command interval, why string) {
	if x.since, x.why = command.ended, why; command.before(e.stored) {
		x.since = 0
	}
}

// removeUpTo follows a command that removes the messages which are stored at its time.
func (x *expectation) removeUpTo(e *entry, command interval, why string) {
	if command.before(e.stored) {
		return
	}
	x.ends, x.removal = x.ends|asRemoved.onlyIf(x.ends&asAcked != 0), command
	if e.stored.before(command) {
		x.bar(e, command, why)
	}
}

// unseen follows a command that has removed the message before any consumer had it.
func (x *expectation) unseen(why string) {
	if x.discarded = true; x.ends == asAcked {
		x.ends, x.why = asRemoved, why
	}
}

func endsBy(c choice, e *entry) terms {
	if c.matches(&e.message) {
		return asAcked
	}
	return asSkipped
}

func (r *racer) expectationOf(t *team, e *entry) expectation {
	x := expectation{ends: endsBy(t.choice, e), why: "its filter refuses it"}
	x.since, x.until = math.MaxInt64, math.MaxInt64
	for _, apply := range r.effects {
		apply(t, e, &x)
	}
	return x
}

// judge compares what a group's consumers have seen of a message with the expectation, and returns how the group may
// count the message.
func (x expectation) judge(t *team, e *entry) (terms, error) {
	ack, acked := e.acked[t]
	for _, receive := range e.received[t] {
		switch {
		case x.ends&asAcked == 0, receive.began > x.since && receive.ended < x.until:
			return 0, fmt.Errorf("not binding: %v comes to %q in call %d, though %s", e, t.name, receive.began, x.why)
		case acked && ack.before(receive):
			return 0, fmt.Errorf("%v comes to %q in call %d, though it is acked", e, t.name, receive.began)
		}
	}
	ends := x.ends &^ asAcked
	switch {
	case !acked, x.taken, e.stored.before(x.removal) && x.removal.before(ack):
	case x.removal == interval{} || ack.before(x.removal):
		ends = asAcked
	default: // The ack of a removed message succeeds too.
		ends |= asAcked
	}
	switch {
	case ends == 0:
		return 0, fmt.Errorf("lost: %q has nothing left to do, and has not acked %v", t.name, e)
	case x.forgotten:
		return ends&asRemoved | uncounted.onlyIf(ends != asRemoved || x.repeated), nil
	}
	return ends | uncounted.onlyIf(x.mayBeForgotten && (ends != asRemoved || x.repeated)), nil
}

// conclude lets the groups finish their messages, and judges the race.
func (a *actor) conclude() (err error) {
	r := a.r
	if r.partitions, err = a.openPartitions(); err != nil {
		return err
	}
	if r.growing {
		r.growing = false
		r.counts.Growths++
	}
	listed, err := a.drain()
	if err != nil {
		return err
	}
	unmatched := slices.Clone(r.entries)
	for _, t := range r.teams {
		for _, e := range r.entries {
			x := r.expectationOf(t, e)
			ends, err := x.judge(t, e)
			if err != nil {
				return err
			}
			if t.tally[ends]++; x.discarded || e.mayBeAcked || e.acked[t] != (interval{}) {
				unmatched = slices.DeleteFunc(unmatched, func(other *entry) bool { return other == e })
			}
		}
		if err := a.judgeCounts(t, groupIn(listed, t.name)); err != nil {
			return err
		}
	}
	if err := a.findUnmatched(unmatched); err != nil {
		return err
	}
	for _, t := range r.teams {
		if err := a.renewTeam(t); err != nil {
			return err
		}
	}
	r.counts.Races++
	r.counts.Messages += len(r.entries)
	r.entries, r.effects = nil, nil
	return nil
}

// drain consumes until no group has an unfinished message, and returns the groups.
func (a *actor) drain() (groups []*pb.Group, err error) {
	err = a.await("the groups finish their messages", func() (bool, error) {
		for _, t := range a.r.teams {
			if err := a.consume(t, 100, 0); err != nil {
				return false, err
			}
		}
		list, err := repeatable(&a.link, api.ListGroups, &pb.ListGroupsRequest{Queue: a.r.queue})
		groups = list.GetGroups()
		return !slices.ContainsFunc(groups, func(g *pb.Group) bool { return g.Unfinished > 0 }), err
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %v", err, groups)
	}
	return groups, nil
}

func (a *actor) judgeCounts(t *team, listed *pb.Group) error {
	switch {
	case t.deleted && listed != nil:
		return fmt.Errorf("not binding: %q is deleted, and is listed: {%v}", t.name, listed)
	case t.deleted:
		return nil
	}
	if err := t.tally.judge(listed.GetEnds()); err != nil {
		return fmt.Errorf("miscounted: in %q, %w", t.name, err)
	}
	return nil
}

// findUnmatched demands that a work queue keeps the messages which nobody has processed or discarded.
func (a *actor) findUnmatched(missing []*entry) error {
	if a.r.options.Mode == pb.QueueMode_QUEUE_MODE_LOG {
		return nil
	}
	request := &pb.FindMessagesRequest{Queue: a.r.queue, Unmatched: true, Limit: page}
	err := a.await("they are kept as unmatched", func() (bool, error) {
		found, err := repeatable(&a.link, api.FindMessages, request)
		for _, m := range found.GetMessages() {
			missing = slices.DeleteFunc(missing, func(e *entry) bool { return e.body == string(m.Message.Body) })
		}
		request.FromPartition, request.FromAddress = found.GetNextPartition(), found.GetNextAddress()
		return len(missing) == 0, err
	})
	if err != nil {
		return fmt.Errorf("lost: no group has processed %v: %w", missing, err)
	}
	return nil
}

// renewTeam prepares a group for the next race. It creates the group if that does not exist.
func (a *actor) renewTeam(t *team) error {
	if t.next != nil {
		t.choice, t.next = *t.next, nil
	}
	if !t.deleted {
		return nil
	}
	t.deleted, t.tally = false, tally{}
	_, _, err := timed(a, api.CreateGroup, &pb.CreateGroupRequest{Queue: a.r.queue, Name: t.name,
		Config: &pb.GroupConfig{Filter: t.choice.filter()}, Start: &pb.Start{At: "latest"}})
	return err
}
