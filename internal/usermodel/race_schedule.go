package usermodel

import (
	"fmt"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// prepareSchedule creates a schedule, and waits until its first run is near. In the race, the operator pauses it.
func (a *actor) prepareSchedule() (part, error) {
	e := a.newEntry()
	e.key = scheduleName
	spec := &pb.ScheduleSpec{EveryMs: 2000, Body: []byte(e.body), Headers: e.out().Headers}
	put, at, err := timed(a, api.PutSchedule, &pb.PutScheduleRequest{Queue: a.r.queue, Name: scheduleName, Spec: spec})
	if err != nil {
		return nil, err
	}
	e.stored.began = at.began
	run := time.UnixMilli(int64(put.Schedule.NextUnixMs[0]))
	time.Sleep(run.Sub(a.clock()) - raceTime/2)
	return func(a *actor) error {
		a.sleepUpTo(raceTime)
		return a.pauseSchedule(e)
	}, nil
}

// pauseSchedule demands that the schedule's message e comes if and only if the answer to the pause counts a run.
func (a *actor) pauseSchedule(e *entry) error {
	r := a.r
	paused, at, err := timed(a, api.PauseSchedule, &pb.PauseScheduleRequest{Queue: r.queue, Name: scheduleName})
	if err != nil {
		return err
	}
	fired := paused.Schedule.Fired
	if fired > 1 {
		return fmt.Errorf("%w: the pause took so long that the schedule has run %d times", errUndecided, fired)
	}
	a.answered(fired == 0)
	time.Sleep(raceTime + 2*longPoll)
	list, err := repeatable(&a.link, api.ListSchedules, &pb.ListSchedulesRequest{Queue: r.queue, Name: scheduleName})
	if err != nil {
		return err
	}
	came := false
	r.locked(func() {
		if e.stored.ended, came = at.ended, len(e.received) > 0; fired == 0 {
			r.entries = slices.DeleteFunc(r.entries, func(other *entry) bool { return other == e })
		}
	})
	if list.Schedules[0].Fired != fired || fired == 0 && came {
		return fmt.Errorf("not binding: the schedule was paused after %d runs, and has run since: {%v}", fired, list)
	}
	_, _, err = timed(a, api.DeleteSchedule, &pb.DeleteScheduleRequest{Queue: r.queue, Name: scheduleName})
	return err
}
