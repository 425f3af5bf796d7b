package queue

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tierq/tierq/queue/code"
)

// changeSchedule applies Retention.Schedule. Result.Version is the schedule's version afterwards, 0 if there is none.
//
// Refused: MutationFenced unless the version is the expected one; LimitReached beyond MaxSchedules.
// A new schedule, and one that is restarted, counts from the command's stamp. A restart moves a schedule back only if
// it is more than ScheduleAheadSeconds ahead, so clocks that differ a little cannot make a time fire twice.
func (t *tx) changeSchedule(c *ScheduleChange, r *Result) {
	m := &t.meta
	s, exists := t.schedule(c.Name)
	switch r.Version = s.Version; {
	case s.Version != c.ExpectedVersion:
		r.Code = code.MutationFenced
		return
	case !exists && c.Spec != nil && m.Schedules >= MaxSchedules:
		r.Code = code.LimitReached
		return
	case exists:
		m.Schedules, m.scheduleBytes = m.Schedules-1, m.scheduleBytes-uint64(s.Bytes())
	}
	t.event.Schedules, r.Version = true, 0
	if c.Spec == nil {
		t.b.Delete(appendScheduleKey(nil, c.Name))
		return
	}
	m.scheduleVersion++
	was := s.ScheduleSpec
	s.ScheduleSpec, s.Version, r.Version = *c.Spec, m.scheduleVersion, m.scheduleVersion
	m.Schedules, m.scheduleBytes = m.Schedules+1, m.scheduleBytes+uint64(s.Bytes())
	if !exists {
		s.ID = s.Version
	}
	if now := uint64(t.stamp / 1000); (!exists || c.Restart) && (s.After < now || s.After > now+ScheduleAheadSeconds) {
		s.After = now
	}
	if m.FormatLevel >= LevelKeep {
		t.followChange(&s, &was, c.Restart)
	}
	t.putSchedule(&s)
}

// followChange updates what a record remembers of its runs after its definition has changed.
func (t *tx) followChange(s *Schedule, was *ScheduleSpec, restart bool) {
	if s.Timing != was.Timing || s.WallAt > s.After {
		s.Wall, s.WallAt = 0, 0
	}
	if restart || !s.SkipIfPending {
		s.SkippedInRow, s.SkippingSince = 0, 0
	}
	if !s.SkipIfPending {
		s.OtherRuns = nil
	} else if !was.SkipIfPending {
		s.OtherRuns = t.findRuns(s.Name)
	}
}

func (t *tx) schedule(name string) (s Schedule, ok bool) {
	s.Name = name
	ok, err := t.r.View(appendScheduleKey(nil, name), s.decode)
	check(err)
	return s, ok
}

func (t *tx) putSchedule(s *Schedule) { t.b.Set(appendScheduleKey(nil, s.Name), s.encode(t.val[:0])) }

// validateFiring checks a publish of ProducerSchedule.
func (p *Publish) validateFiring() *code.Error {
	other := func(m Message) bool {
		return !bytes.Equal(m.Key, p.Messages[0].Key) || len(m.DedupID) > 0 || m.VisibleAt != 0
	}
	if p.Producer.Sub != 0 || p.Low != 0 || p.Contiguous || p.Atomic || p.CheckLast ||
		slices.ContainsFunc(p.Messages, other) {
		return invalid("Producer: a schedule's publish has no options, and its messages have one key, " +
			"no dedup id and no delay")
	}
	return nil
}

// fire applies a publish of ProducerSchedule: the key of its messages names the schedule, the producer's id and epoch
// are the schedule's id and version, and each seq is a time. The messages and the record are written together.
//
// Refused as a whole: MutationFenced unless the schedule exists with that version, and is not paused. With a Firing,
// the record must also be the one that the leader has read: another leader may have fired the same wall time since.
// Per message: a duplicate, without an address, unless the time is above the schedule's After; Skipped by
// SkipIfPending; or what refuses other messages. A refusal holds for the later times too, which would pass the refused
// one for good.
func (e *enqueuer) fire(p *Publish) PublishResult {
	s := e.scheduleOf(p)
	if s == nil {
		return PublishResult{Code: code.MutationFenced, Last: e.meta.Last}
	}
	from, after, refusal := len(e.results), s.After, code.OK
	for i := range p.Messages {
		r := MessageResult{Code: refusal}
		if refusal == code.OK {
			r = e.fireOne(s, p, &p.Messages[i])
		}
		if e.results = append(e.results, r); r.Code != code.Skipped {
			refusal = r.Code
		}
	}
	if s.After != after {
		if p.Firing != nil {
			s.Skipped += uint64(p.Firing.Superseded)
		}
		e.putSchedule(s)
	}
	return PublishResult{Code: code.OK, Last: e.meta.Last, Messages: e.results[from:len(e.results):len(e.results)]}
}

func (e *enqueuer) fireOne(s *Schedule, p *Publish, m *Message) MessageResult {
	at := uint64(m.Seq)
	switch {
	case at <= s.After:
		return MessageResult{Code: code.OK, Duplicate: true}
	case s.SkipIfPending && e.hasPendingRun(s):
		s.pass(p, at)
		if s.Skipped++; e.meta.FormatLevel >= LevelKeep {
			s.SkippedInRow, s.SkippingSince = s.SkippedInRow+1, cmp.Or(s.SkippingSince, at)
		}
		return MessageResult{Code: code.Skipped}
	}
	if c := e.admit(m, &e.meta.Counters); c != code.OK {
		return MessageResult{Code: c}
	}
	s.pass(p, at)
	s.LastTime, s.LastAddress = at, e.append(p, m)
	s.OtherRuns, s.SkippedInRow, s.SkippingSince = nil, 0, 0
	s.Fired++
	return MessageResult{Code: code.OK, Address: s.LastAddress}
}

// pass moves the record to a time of a publish.
func (s *Schedule) pass(p *Publish, at uint64) {
	s.After = at
	if p.Firing != nil && p.Firing.Wall != 0 {
		s.Wall, s.WallAt = p.Firing.Wall+at-uint64(p.Messages[0].Seq), at
	}
}

// scheduleOf returns the schedule of a firing; nil if the firing does not fit.
func (e *enqueuer) scheduleOf(p *Publish) *Schedule {
	s := e.currentSchedule(string(p.Messages[0].Key))
	if s == nil || s.ID != p.Producer.ID || s.Version != p.ProducerEpoch || s.Paused ||
		p.Firing != nil && p.Firing.After != s.After {
		return nil
	}
	return s
}

// currentSchedule returns a schedule as this command has left it, or nil. An Enqueue may not see its own writes, so the
// command remembers the records.
func (e *enqueuer) currentSchedule(name string) *Schedule {
	if e.schedules[name] == nil {
		stored, ok := e.schedule(name)
		if !ok {
			return nil
		}
		if e.schedules == nil {
			e.schedules = map[string]*Schedule{}
		}
		e.schedules[name] = &stored
	}
	return e.schedules[name]
}

// mayFire is mayStore for a firing.
func (e *enqueuer) mayFire(p *Publish, m *Message) bool {
	s := e.scheduleOf(p)
	return s != nil && uint64(m.Seq) > s.After && (!s.SkipIfPending || m == &p.Messages[0] && !e.hasPendingRun(s))
}
