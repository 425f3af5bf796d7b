package usermodel

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// order is a kind of command that an operator gives in a race.
type order struct {
	name string
	// prepare runs before the consumers start, and returns the operator's part in the race.
	prepare func(*actor) (part, error)
	// fencesHomes says that no home may move at the same time. That would refuse the command or, as the docs say of a
	// move, deliver a batch in both queues.
	fencesHomes bool
}

var orders = []order{
	{name: "cancel", prepare: nearDue((*actor).cancel)},
	{name: "reschedule", prepare: nearDue((*actor).reschedule)},
	{name: "remove", prepare: nearDue((*actor).remove)},
	{name: "pause of a group", prepare: anyTime((*actor).pauseGroup)},
	{name: "pause of the queue", prepare: anyTime((*actor).pauseQueue)},
	{name: "pause of a schedule", prepare: nearRun((*actor).pauseSchedule)},
	{name: "deletion of a schedule", prepare: nearRun((*actor).deleteSchedule)},
	{name: "move", prepare: (*actor).prepareMove, fencesHomes: true},
	{name: "burial", prepare: anyTime((*actor).bury)},
	{name: "purge", prepare: anyTime((*actor).purge)},
	{name: "reset", prepare: anyTime((*actor).reset), fencesHomes: true},
	{name: "deletion of a group", prepare: anyTime((*actor).deleteGroup), fencesHomes: true},
	{name: "change of a filter", prepare: anyTime((*actor).changeFilter)},
	{name: "removal of dead letters", prepare: (*actor).prepareDeadLetters},
	{name: "removal of moved letters", prepare: (*actor).prepareMovedLetters},
}

// targets is the number of messages in a race whose commands name single messages.
const targets = 5

// anyTime gives a command once, while the backlog lasts.
func anyTime(command part) func(*actor) (part, error) {
	return func(*actor) (part, error) {
		return func(a *actor) error {
			a.sleepUpTo(raceTime / 2)
			return command(a)
		}, nil
	}
}

// nearDue gives a command for each of some delayed messages, from well before their due time to just after it.
func nearDue(command func(*actor, *entry) error) func(*actor) (part, error) {
	return func(a *actor) (part, error) {
		var parts []part
		for i := range time.Duration(targets) {
			parts = append(parts, func(a *actor) error {
				e := a.newEntry()
				e.dueAt, e.dedupID = a.clock().Add(3*raceTime/2), e.body
				if _, err := a.publish(nil, e); err != nil {
					return err
				}
				early := []time.Duration{100, 30, 10, 4, 0}[i] * time.Millisecond
				time.Sleep(e.dueAt.Sub(a.clock()) - early)
				a.sleepUpTo(early/2 + 4*time.Millisecond)
				return command(a, e)
			})
		}
		return func(a *actor) error { return a.together(parts...) }, nil
	}
}

// answered counts a command that was confirmed, or came too late.
func (a *actor) answered(confirmed bool) {
	a.r.locked(func() {
		if confirmed {
			a.r.counts.Confirmed++
		} else {
			a.r.counts.Late++
		}
	})
}

// changedInTime follows a cancel or a reschedule. A message whose change was refused must come as usual.
func (a *actor) changedInTime(target *entry, why string, err error) (bool, error) {
	c := codeOf(err)
	if err != nil && c != code.Skipped && c != code.UnknownMessage {
		return false, err
	}
	if a.answered(err == nil); err != nil {
		return false, nil
	}
	a.expect(func(_ *team, e *entry, x *expectation) {
		if e == target {
			x.unseen(why)
		}
	})
	return true, nil
}

func (a *actor) cancel(e *entry) error {
	_, _, err := timed(a, api.CancelDelayed,
		&pb.CancelDelayedRequest{Queue: a.r.queue, Partition: &e.partition, Address: e.address})
	if ok, err := a.changedInTime(e, "it is cancelled", err); !ok {
		return err
	}
	return a.correct(e, true)
}

// reschedule puts a message off for days, and cancels it when the consumers have had their chance.
func (a *actor) reschedule(e *entry) error {
	_, _, err := timed(a, api.RescheduleDelayed, &pb.RescheduleDelayedRequest{
		Queue: a.r.queue, Partition: &e.partition, Address: e.address, DelayMs: ms(100 * time.Hour)})
	if ok, err := a.changedInTime(e, "it is rescheduled", err); !ok {
		return err
	}
	time.Sleep(e.dueAt.Sub(a.clock()) + 2*longPoll)
	_, _, err = timed(a, api.CancelDelayed,
		&pb.CancelDelayedRequest{Queue: a.r.queue, Partition: &e.partition, Address: e.address})
	if err != nil {
		return fmt.Errorf("not binding: %v is rescheduled, and cannot be cancelled: %w", e, err)
	}
	return nil
}

// remove removes a message from each group that gets it, and then sends the corrected message.
func (a *actor) remove(target *entry) error {
	takeHeld, removed, missed := a.random.IntN(4) == 0, false, false
	for _, t := range a.r.teams {
		if !t.choice.matches(&target.message) {
			continue
		}
		answer, at, err := timed(a, api.ActOnMessages, &pb.ActOnMessagesRequest{Queue: a.r.queue, Group: t.name,
			Partition: &target.partition, Addresses: []uint64{target.address},
			Act: pb.Act_ACT_REMOVE, TakeHeld: takeHeld})
		if err != nil {
			return err
		}
		if a.answered(answer.Changed > 0); answer.Changed == 0 {
			missed = true
			continue
		}
		removed = true
		a.expect(func(of *team, e *entry, x *expectation) {
			if of != t || e != target {
				return
			}
			if takeHeld {
				x.removeUpTo(e, at, "it is removed")
				x.taken, x.discarded = true, true
			} else {
				x.unseen("it is removed")
			}
		})
	}
	if !removed && !missed || takeHeld {
		return nil
	}
	return a.correct(target, !missed)
}

// correct publishes a message again with its dedup id, which is free if and only if no group has the first one.
func (a *actor) correct(first *entry, free bool) error {
	e := a.newEntry()
	e.key, e.kind, e.dedupID = first.key, first.kind, first.dedupID
	duplicate, err := a.publish(&first.partition, e)
	switch {
	case err == nil && duplicate && free:
		return fmt.Errorf("not binding: %v is removed, and a publish is taken for its duplicate", first)
	case err == nil && !duplicate && !free:
		return fmt.Errorf("%v is stored again while a group has it or has acked it", first)
	}
	return err
}

func (a *actor) pauseGroup() error {
	t, q := pick(a.random, a.r.teams...), a.r.queue
	return pause(a, t, api.PauseGroup, &pb.PauseGroupRequest{Queue: q, Name: t.name},
		api.ResumeGroup, &pb.ResumeGroupRequest{Queue: q, Name: t.name})
}

func (a *actor) pauseQueue() error {
	q := a.r.queue
	return pause(a, nil, api.PauseQueue, &pb.PauseQueueRequest{Queue: q},
		api.ResumeQueue, &pb.ResumeQueueRequest{Queue: q})
}

// pause pauses one group, or all if paused is nil, and resumes after a probe.
func pause[P, A, R, B any](a *actor, paused *team, stop method[P, A], p *P, resume method[R, B], r *R) error {
	_, at, err := timed(a, stop, p)
	if err = a.confirmed(err); err != nil {
		return err
	}
	time.Sleep(2 * longPoll) // Waiting receives return.
	_, resumed, err := timed(a, resume, r)
	a.expect(func(t *team, e *entry, x *expectation) {
		if t == cmp.Or(paused, t) && x.ends == asAcked {
			x.bar(e, at, "the group is paused")
			x.until = resumed.began
		}
	})
	return err
}

// confirmed follows a command that is never too late. It probes unless the command has failed with err.
func (a *actor) confirmed(err error) error {
	if err != nil {
		return err
	}
	a.answered(true)
	return a.probe()
}

// bury makes dead letters of a group's waiting messages, and removes them when the consumers have had their chance.
func (a *actor) bury() error {
	t := pick(a.random, a.r.teams...)
	var stored, buried []*entry
	a.r.locked(func() {
		stored = slices.DeleteFunc(slices.Clone(a.r.entries), func(e *entry) bool { return e.address == 0 })
	})
	for _, e := range stored[max(len(stored)-targets, 0):] {
		answer, _, err := timed(a, api.ActOnMessages, &pb.ActOnMessagesRequest{Queue: a.r.queue, Group: t.name,
			Partition: &e.partition, Addresses: []uint64{e.address}, Act: pb.Act_ACT_BURY})
		if err != nil {
			return err
		}
		if a.answered(answer.Changed > 0); answer.Changed > 0 {
			buried = append(buried, e)
		}
	}
	a.expect(func(of *team, e *entry, x *expectation) {
		if of == t && slices.Contains(buried, e) {
			x.unseen("it is buried")
		}
	})
	if err := a.probe(); err != nil {
		return err
	}
	request, purged := &pb.PurgeDeadLettersRequest{Queue: a.r.queue, Group: t.name}, uint64(0)
	for more := true; more; more = request.FromAddress != 0 {
		answer, _, err := timed(a, api.PurgeDeadLetters, request)
		if err != nil {
			return err
		}
		purged += answer.Purged
		request.FromPartition, request.FromAddress = answer.NextPartition, answer.NextAddress
	}
	if purged != uint64(len(buried)) {
		return fmt.Errorf("not binding: %v are buried in %q, and %d letters are purged", buried, t.name, purged)
	}
	return nil
}

func (a *actor) purge() error {
	_, at, err := timed(a, api.PurgeQueue, &pb.PurgeQueueRequest{Queue: a.r.queue, All: true})
	a.expect(func(_ *team, e *entry, x *expectation) {
		x.removeUpTo(e, at, "it is purged")
		x.discarded = !at.before(e.stored)
	})
	return a.confirmed(err)
}

func (a *actor) reset() error {
	reset := pick(a.random, a.r.teams...)
	_, at, err := timed(a, api.ResetGroup,
		&pb.ResetGroupRequest{Queue: a.r.queue, Name: reset.name, Start: &pb.Start{At: "latest"}})
	repeated := len(a.refusals) > 0
	reset.tally = tally{}
	a.expect(func(t *team, e *entry, x *expectation) {
		if t == reset {
			x.removeUpTo(e, at, "a reset has passed over it")
			x.forgotten, x.mayBeForgotten, x.repeated = e.stored.before(at), !at.before(e.stored), repeated
		}
	})
	return a.confirmed(err)
}

func (a *actor) deleteGroup() error {
	deleted := pick(a.random, a.r.teams...)
	_, at, err := timed(a, api.DeleteGroup, &pb.DeleteGroupRequest{Queue: a.r.queue, Name: deleted.name})
	deleted.deleted = true
	a.expect(func(t *team, e *entry, x *expectation) {
		if t == deleted {
			x.ends |= asRemoved
			x.bar(e, at, "the group is deleted")
		}
	})
	return a.confirmed(err)
}

func (a *actor) changeFilter() error {
	changed, next := pick(a.random, a.r.teams...), pick(a.random, choices...)
	list, err := repeatable(&a.link, api.ListGroups, &pb.ListGroupsRequest{Queue: a.r.queue})
	have := groupIn(list.GetGroups(), changed.name)
	if have == nil {
		return cmp.Or(err, fmt.Errorf("group %q is not listed", changed.name))
	}
	have.Config.Filter, changed.next = next.filter(), &next
	_, at, err := timed(a, api.ConfigureGroup, &pb.ConfigureGroupRequest{
		Queue: a.r.queue, Name: changed.name, Config: have.Config, ExpectedVersion: have.ConfigVersion})
	a.expect(func(t *team, e *entry, x *expectation) {
		if t == changed {
			x.ends = x.ends.onlyIf(!at.before(e.stored)) | endsBy(next, e).onlyIf(!e.stored.before(at))
		}
	})
	return a.confirmed(err)
}

// prepareDeadLetters buries some messages of the backlog. In the race, a removal and a redrive compete for each.
func (a *actor) prepareDeadLetters() (part, error) {
	var parts []part
	for _, e := range a.r.entries {
		t := pick(a.random, a.r.teams...)
		if !t.choice.matches(&e.message) {
			continue
		}
		answer, _, err := timed(a, api.ActOnMessages, &pb.ActOnMessagesRequest{Queue: a.r.queue, Group: t.name,
			Partition: &e.partition, Addresses: []uint64{e.address}, Act: pb.Act_ACT_BURY})
		if answer.GetChanged() != 1 {
			return nil, cmp.Or(err, fmt.Errorf("%v is not buried in %q", e, t.name))
		}
		parts = append(parts, func(a *actor) error { return a.removeDead(t, e) }, func(a *actor) error {
			a.sleepUpTo(raceTime / 10)
			_, _, err := timed(a, api.RedriveDeadLetters, &pb.RedriveDeadLettersRequest{
				Queue: a.r.queue, Group: t.name, Partition: &e.partition, Addresses: []uint64{e.address}})
			return err
		})
	}
	return func(a *actor) error { return a.together(parts...) }, nil
}

func (a *actor) removeDead(t *team, target *entry) error {
	a.sleepUpTo(raceTime / 10)
	answer, _, err := timed(a, api.PurgeDeadLetters, &pb.PurgeDeadLettersRequest{
		Queue: a.r.queue, Group: t.name, Partition: &target.partition, Addresses: []uint64{target.address}})
	if err != nil {
		return err
	}
	a.answered(answer.Purged > 0)
	a.expect(func(of *team, e *entry, x *expectation) {
		if of == t && e == target && answer.Purged > 0 {
			x.unseen("it was removed as a dead letter")
		}
	})
	return nil
}

// prepareMovedLetters makes the queue the dead-letter queue of another one, and lets letters arrive. In the race, the
// other queue's operator removes them.
func (a *actor) prepareMovedLetters() (part, error) {
	const group = "failing"
	source, began := a.r.queue+"-source", a.r.ticks.Add(1)
	publish, letters := &pb.PublishRequest{Queue: source}, map[*entry]bool{}
	for range 2 * targets {
		e := a.newEntry()
		publish.Messages, letters[e] = append(publish.Messages, e.out()), true
	}
	if _, _, err := timed(a, api.CreateQueue, &pb.CreateQueueRequest{Name: source}); err != nil {
		return nil, err
	}
	create := &pb.CreateGroupRequest{Queue: source, Name: group, Config: &pb.GroupConfig{DeadLetterQueue: a.r.queue}}
	if _, _, err := timed(a, api.CreateGroup, create); err != nil {
		return nil, err
	}
	if _, _, err := timed(a, api.Publish, publish); err != nil {
		return nil, err
	}
	bury := &pb.ActOnMessagesRequest{Queue: source, Group: group, Act: pb.Act_ACT_BURY, Query: &pb.MessageQuery{}}
	err := a.await("the letters arrive", func() (bool, error) {
		_, _, notBuried := timed(a, api.ActOnMessages, bury)
		list, err := repeatable(&a.link, api.ListGroups, &pb.ListGroupsRequest{Queue: source})
		return groupIn(list.GetGroups(), group).GetExported() == uint64(len(letters)), cmp.Or(notBuried, err)
	})
	for e := range letters {
		e.stored = interval{began, a.r.ticks.Add(1)}
	}
	return func(a *actor) error {
		a.sleepUpTo(raceTime / 2)
		answer, at, err := timed(a, api.PurgeMovedLetters, &pb.PurgeMovedLettersRequest{Queue: source, Group: group})
		for err == nil && answer.NextAddress != 0 {
			var next interval
			answer, next, err = timed(a, api.PurgeMovedLetters, &pb.PurgeMovedLettersRequest{
				Queue: source, Group: group, FromPartition: answer.NextPartition, FromAddress: answer.NextAddress})
			at.ended = next.ended
		}
		a.expect(func(_ *team, e *entry, x *expectation) {
			if x.discarded = letters[e]; x.discarded {
				x.removeUpTo(e, at, "it was removed as a moved letter")
			}
		})
		return a.confirmed(err)
	}, err
}
