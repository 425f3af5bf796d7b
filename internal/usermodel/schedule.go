package usermodel

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The rules of docs/use/schedules.md. A story with an almanac has one schedule in a log without groups, so browse shows
// all that has ever fired.

const (
	scheduleName = "timer"
	missedAfter  = time.Minute
	mostMissed   = 1000
	// scheduleHeaderBytes is at least the size of the headers that a schedule adds.
	scheduleHeaderBytes = 64
)

// timing is a way to fire at each multiple of a period.
type timing struct {
	period time.Duration
	cron   string // "": an interval
	zone   string
}

var timings = []timing{
	{period: 2 * time.Minute}, {period: 7 * time.Minute},
	{5 * time.Minute, "*/5 * * * *", "Europe/Berlin"}, {time.Hour, "@hourly", ""},
}

// stint is a time in which a schedule fires by one timing.
type stint struct {
	timing
	from, until span
}

// almanac is what the user knows of the schedule.
type almanac struct {
	missed         pb.Missed
	exists, paused bool
	timing         timing
	stints         []stint
	fired          []time.Time
	nextAddress    uint64
	audited        span
}

func (s *story) withAlmanac() *story {
	s.almanac = &almanac{missed: pick(s.random, pb.Missed_MISSED_LATEST, pb.Missed_MISSED_ALL, pb.Missed_MISSED_NONE)}
	s.options = &pb.QueueOptions{Mode: pb.QueueMode_QUEUE_MODE_LOG}
	s.steps = append(slices.Repeat([]func(*story) error{(*story).audit}, 15), (*story).changeSchedule)
	return s
}

func (a *almanac) runs() bool { return a.exists && !a.paused }

// changeSchedule first waits for what is due, because a change may leave that out.
func (s *story) changeSchedule() (err error) {
	if err := s.auditSchedule(); err != nil {
		return err
	}
	a, was := s.almanac, *s.almanac
	switch {
	case a.exists && s.oneIn(6):
		a.exists, a.paused = false, false
		_, err = change(s, api.DeleteSchedule, &pb.DeleteScheduleRequest{Queue: s.queue, Name: scheduleName})
	case a.paused && !s.oneIn(4):
		a.paused = false
		_, err = change(s, api.ResumeSchedule, &pb.ResumeScheduleRequest{Queue: s.queue, Name: scheduleName})
	case a.exists && s.oneIn(4):
		a.paused = true
		_, err = change(s, api.PauseSchedule, &pb.PauseScheduleRequest{Queue: s.queue, Name: scheduleName})
	default:
		s.serial++
		a.exists, a.timing = true, pick(s.random, timings...)
		spec := &pb.ScheduleSpec{
			Cron: a.timing.cron, Zone: a.timing.zone, Missed: a.missed, Body: fmt.Append(nil, "body ", s.serial),
		}
		if spec.Cron == "" {
			spec.EveryMs = ms(a.timing.period)
		}
		_, err = change(s, api.PutSchedule, &pb.PutScheduleRequest{Queue: s.queue, Name: scheduleName, Spec: spec})
	}
	s.note("schedule %v exists=%v paused=%v missed=%v: %v", a.timing, a.exists, a.paused, a.missed, err)
	if was.runs() == a.runs() && was.timing == a.timing {
		return err
	}
	if was.runs() {
		a.stints[len(a.stints)-1].until = s.during
	}
	if a.runs() {
		a.stints = append(a.stints, stint{a.timing, s.during, never})
	}
	return err
}

// auditSchedule judges the new messages, and waits until no time is owed.
func (s *story) auditSchedule() error {
	a := s.almanac
	for began := s.now(); ; time.Sleep(pollEvery) {
		list, err := repeatable(&s.link, api.Browse,
			&pb.BrowseRequest{Queue: s.queue, FromAddress: a.nextAddress, Limit: page})
		if err != nil {
			return err
		}
		for _, m := range list.Messages {
			if err := a.enter(m); err != nil {
				return err
			}
		}
		switch owed := a.owed(began); {
		case list.NextAddress != 0:
		case owed.IsZero():
			a.audited = began
			return s.auditListing()
		case s.clock().Sub(began.to) > patience:
			return fmt.Errorf("lost: the time %v has not fired", owed.Sub(s.began))
		}
	}
}

func (s *story) auditListing() error {
	list, err := repeatable(&s.link, api.ListSchedules, &pb.ListSchedulesRequest{Queue: s.queue, Name: scheduleName})
	switch a := s.almanac; {
	case codeOf(err) == code.UnknownSchedule && !a.exists:
		return nil
	case err == nil && (!a.exists || list.Schedules[0].Spec.Paused != a.paused):
		return fmt.Errorf("the schedule is listed as {%v}", list)
	}
	return err
}

// enter judges one message of the schedule.
func (a *almanac) enter(m *pb.BrowsedMessage) error {
	header := m.Headers[len(m.Headers)-1]
	unixMs, err := strconv.ParseInt(string(header.Value), 10, 64)
	at, published := time.UnixMilli(unixMs), time.UnixMilli(int64(m.PublishedUnixMs))
	i := slices.IndexFunc(a.stints, func(st stint) bool {
		return unixMs%st.period.Milliseconds() == 0 && at.After(st.from.from) && published.Before(st.until.to)
	})
	// A firing that was on its way when the clock jumped looks late.
	late := published.Sub(at) - missedAfter - slack
	if !at.After(a.audited.to) {
		late = 0
	}
	switch {
	case err != nil || header.Name != "tierq-scheduled-unix-ms" || string(m.Key) != scheduleName:
		return fmt.Errorf("a schedule has published {%v}", m)
	case len(a.fired) > 0 && !at.After(a.fired[len(a.fired)-1]):
		return fmt.Errorf("%v has fired twice, or out of order", at)
	case published.Before(at):
		return fmt.Errorf("%v has fired early, at %v", at, published)
	case i < 0:
		return fmt.Errorf("%v has fired at %v, and is no time of a schedule that runs", at, published)
	case a.missed == pb.Missed_MISSED_NONE && late > 0,
		a.missed == pb.Missed_MISSED_LATEST && late > a.stints[len(a.stints)-1].period && late > a.stints[i].period:
		return fmt.Errorf("%v has fired at %v, against %v", at, published, a.missed)
	}
	a.fired, a.nextAddress = append(a.fired, at), m.Address+1
	return nil
}

// owed returns a time that certainly has to fire by now, and has not; zero if there is none.
func (a *almanac) owed(now span) time.Time {
	if !a.runs() || a.missed == pb.Missed_MISSED_NONE {
		return time.Time{}
	}
	st := a.stints[len(a.stints)-1]
	period := st.period.Milliseconds()
	// A few of the newest missed times may not be missed for long enough to be certain.
	at, n := time.UnixMilli(now.from.UnixMilli()/period*period), mostMissed-2
	for ; at.After(st.from.to) && n > 0; at, n = at.Add(-st.period), n-1 {
		i, found := slices.BinarySearchFunc(a.fired, at, time.Time.Compare)
		if a.missed == pb.Missed_MISSED_LATEST {
			found, n = i < len(a.fired), 0 // A later time may have taken its place.
		}
		if !found {
			return at
		}
	}
	return time.Time{}
}

// fireSchedule lets a schedule publish into an ordinary story's queue, once a story.
func (s *story) fireSchedule() error {
	if s.used[schedules] || s.mayBeOverQuota(s.now()) ||
		s.options.Overflow == pb.Overflow_OVERFLOW_REJECT && s.overfull(0, 1, s.now()) {
		return nil
	}
	out, began := s.randomMessage(), s.clock()
	spec := &pb.ScheduleSpec{EveryMs: 1000, Body: fmt.Append(nil, "body ", s.serial), Headers: out.Headers,
		Priority: out.Priority, TtlMs: out.TtlMs}
	_, err := change(s, api.PutSchedule, &pb.PutScheduleRequest{Queue: s.queue, Name: scheduleName, Spec: spec})
	for fired := false; err == nil && !fired; time.Sleep(4 * pollEvery) {
		var list *pb.ListSchedulesResponse
		list, err = repeatable(&s.link, api.ListSchedules, &pb.ListSchedulesRequest{Queue: s.queue, Name: scheduleName})
		if fired = err == nil && list.Schedules[0].Fired > 0; s.clock().Sub(began) > patience {
			err = fmt.Errorf("a schedule does not fire: {%v}", list)
		}
	}
	if err != nil {
		return err
	}
	paused, err := change(s, api.PauseSchedule, &pb.PauseScheduleRequest{Queue: s.queue, Name: scheduleName})
	s.note("schedule {%v}", paused)
	for at := between(began, s.clock()); s.last < paused.GetSchedule().GetLastAddress(); {
		s.enter(&message{address: s.last + 1, body: string(spec.Body), key: scheduleName, priority: spec.Priority,
			kind: headerOf(spec.Headers, typeHeader), life: duration(cmp.Or(spec.TtlMs, s.options.TtlMs)),
			published: at, due: at, scheduled: true})
	}
	s.noteEnds(s.during)
	return err
}
