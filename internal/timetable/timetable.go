// Package timetable works out the times of a schedule, as Unix seconds. It reads no clock.
//
// The cron library matches wall times as if they were UTC, and this package maps them to the zone. Given the zone, the
// library fires a daily job 363 to 366 times a year.
package timetable

import (
	"time"

	"github.com/netresearch/go-cron"
)

// MissedAfter is the age in seconds beyond which a time counts as missed.
const MissedAfter = 60

const secondsPerHour = 60 * 60

// Timetable is the times of one schedule. Safe for concurrent use.
type Timetable struct {
	every int64
	wall  *cron.SpecSchedule
	zone  *time.Location
	// realTime makes the schedule follow real time: it fires in both of two hours with the same name, and not for an
	// hour that is skipped.
	realTime bool
	// Since sets these: no time lies at or before floor, and overdue is one more time.
	floor, overdue int64
}

// Zone is the zone in which people read the times.
func (t *Timetable) Zone() *time.Location { return t.zone }

// Wall returns what the zone's clocks show at a time, in seconds since they showed 1970. It returns 0 if the times do
// not depend on a time zone database.
func (t *Timetable) Wall(at int64) int64 {
	if t.every != 0 || t.zone == time.UTC {
		return 0
	}
	offset, _, _ := t.period(at)
	return at + offset
}

// Since returns the timetable that follows a run, whose Wall may come from another database; 0 for no run. A difference
// between the databases counts as a clock change: no wall time fires again, and the skipped ones fire once, at once.
func (t *Timetable) Since(at, wall int64) *Timetable {
	next, own := *t, t.Wall(at)
	if next.floor, next.overdue = 0, 0; wall == 0 || own == 0 {
		return &next
	}
	if t.wall.Hour&allHours == allHours { // An hourly schedule neither pauses nor catches up for a whole hour.
		wall = own + (wall-own)%secondsPerHour
	}
	switch {
	case own < wall:
		next.floor = at + wall - own
		if _, _, change := t.period(at); change != 0 && change <= next.floor {
			next.floor = change + max(wall-t.Wall(change), 0)
		}
	case own > wall && t.wall.Next(time.Unix(wall, 0).UTC()).Unix() <= own:
		next.overdue = at + 1
	}
	return &next
}

// Next returns the first time after another; 0 if there is none. A wall time that a clock change skips fires at the end
// of the gap, and a repeated one fires the first time.
func (t *Timetable) Next(after int64) int64 {
	if t.every != 0 {
		return (after/t.every + 1) * t.every
	}
	if after < t.overdue {
		return t.overdue
	}
	for from := max(after, t.floor) + 1; ; {
		offset, past, end := t.period(from)
		wall := t.wall.Next(time.Unix(past, 0).UTC())
		if wall.IsZero() {
			return 0
		}
		if at := max(wall.Unix()-offset, from); end == 0 || at < end {
			return at
		}
		from = end
	}
}

// period tells of the zone at a moment: its offset, the last wall time that is past, and when the offset may change;
// 0 for never.
func (t *Timetable) period(at int64) (offset, past, end int64) {
	offsetOf := func(moment time.Time) int64 { _, seconds := moment.Zone(); return int64(seconds) }
	local := time.Unix(at, 0).In(t.zone)
	offset = offsetOf(local)
	past = at - 1 + offset
	began, ends := local.ZoneBounds()
	if !t.realTime && !began.IsZero() {
		if shown := began.Unix() - 1 + offsetOf(began.Add(-time.Second)); shown > past || at == began.Unix() {
			past = shown
		}
	}
	if !ends.IsZero() {
		if end = ends.Unix(); end <= at { // ZoneBounds ends a leap year a day early.
			end += 24 * 60 * 60
		}
	}
	return offset, past, end
}

// Due returns the times in (after, now] that are to fire, in order: of the missed ones only the newest, at most so
// many.
func (t *Timetable) Due(after, now int64, missed int) []int64 {
	edge := max(after, now-MissedAfter-1)
	var times []int64
	for span := int64(MissedAfter); len(times) < missed; span *= 2 { // An outage may be years long.
		if times = t.between(max(after, edge-span), edge); edge-span <= after {
			break
		}
	}
	return append(times[max(len(times)-missed, 0):], t.between(edge, now)...)
}

func (t *Timetable) between(after, upTo int64) (times []int64) {
	for at := t.Next(after); at != 0 && at <= upTo; at = t.Next(at) {
		times = append(times, at)
	}
	return times
}
