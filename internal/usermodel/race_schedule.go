package usermodel

import (
	"fmt"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// scheduleEvery is long enough for a schedule to run at most once in a race.
const scheduleEvery = 2 * time.Second

// nearRun creates a schedule, and gives a command around the time of its first run. The command says whether the
// schedule's message was stored by the time of its answer. If it was not, the message must never come.
func nearRun(command func(*actor, *entry) (stored bool, err error)) func(*actor) (part, error) {
	return func(a *actor) (part, error) {
		r, e := a.r, a.newEntry()
		e.key = scheduleName
		spec := &pb.ScheduleSpec{EveryMs: ms(scheduleEvery), Body: []byte(e.body), Headers: e.out().Headers}
		put, at, err := timed(a, api.PutSchedule,
			&pb.PutScheduleRequest{Queue: r.queue, Name: scheduleName, Spec: spec})
		if err != nil {
			return nil, err
		}
		e.stored.began, e.partition = at.began, put.Schedule.Partition
		run := time.UnixMilli(int64(put.Schedule.NextUnixMs[0]))
		time.Sleep(run.Sub(a.clock()) - raceTime/2)
		return func(a *actor) error {
			a.sleepUpTo(raceTime)
			stored, err := command(a, e)
			if err != nil {
				return err
			}
			if a.answered(!stored); stored {
				return nil
			}
			time.Sleep(raceTime + 2*longPoll)
			if stored, err = a.wasStored(e); stored {
				return fmt.Errorf("not binding: the schedule was stopped before its run, and has published %v", e)
			}
			r.locked(func() { r.entries = slices.DeleteFunc(r.entries, func(other *entry) bool { return other == e }) })
			return err
		}, nil
	}
}

// pauseSchedule trusts the count of runs in the answer. It deletes the schedule when that has had its chance to run.
func (a *actor) pauseSchedule(e *entry) (stored bool, err error) {
	q := a.r.queue
	paused, at, err := timed(a, api.PauseSchedule, &pb.PauseScheduleRequest{Queue: q, Name: scheduleName})
	if err != nil {
		return false, err
	}
	fired := paused.Schedule.Fired
	if fired > 1 {
		return false, fmt.Errorf("%w: the pause took so long that the schedule has run %d times", errUndecided, fired)
	}
	a.r.locked(func() { e.stored.ended = at.ended })
	time.Sleep(raceTime + 2*longPoll)
	list, err := repeatable(&a.link, api.ListSchedules, &pb.ListSchedulesRequest{Queue: q, Name: scheduleName})
	if err != nil {
		return false, err
	}
	if list.Schedules[0].Fired != fired {
		return false, fmt.Errorf("not binding: the schedule was paused after %d runs, and is now {%v}", fired, list)
	}
	_, _, err = timed(a, api.DeleteSchedule, &pb.DeleteScheduleRequest{Queue: q, Name: scheduleName})
	return fired == 1, err
}

// deleteSchedule looks for the message at once, because the answer has no count of runs.
func (a *actor) deleteSchedule(e *entry) (stored bool, err error) {
	began := a.clock()
	_, at, err := timed(a, api.DeleteSchedule, &pb.DeleteScheduleRequest{Queue: a.r.queue, Name: scheduleName})
	if err != nil {
		return false, err
	}
	if took := a.clock().Sub(began); took > scheduleEvery/2 {
		return false, fmt.Errorf("%w: the deletion took %v, so the schedule may have run twice", errUndecided, took)
	}
	a.r.locked(func() { e.stored.ended = at.ended })
	return a.wasStored(e)
}

// wasStored browses first, because a message leaves its partition only after a consumer has received it.
func (a *actor) wasStored(e *entry) (stored bool, err error) {
	list, err := repeatable(&a.link, api.Browse,
		&pb.BrowseRequest{Queue: a.r.queue, Partition: &e.partition, Limit: page})
	a.r.locked(func() { stored = len(e.received) > 0 })
	is := func(m *pb.BrowsedMessage) bool { return string(m.Body) == e.body }
	return stored || slices.ContainsFunc(list.GetMessages(), is), err
}
