package api

import (
	"github.com/tierq/tierq/internal/timetable"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// ScheduleSpecOf checks a schedule, as far as its queue does not matter, and turns it into what a partition takes.
func ScheduleSpecOf(m *tierqv1.ScheduleSpec) (queue.ScheduleSpec, error) {
	refuse := func(format string, args ...any) (queue.ScheduleSpec, error) {
		return queue.ScheduleSpec{}, code.New(code.InvalidArgument, format, args...)
	}
	m = m.Canonical()
	timing := timingOf(m)
	// If only the legacy rules accept the expression, the partition decides: it may have stored that schedule.
	if _, err := timetable.New(m.Cron, m.EveryMs, m.Zone); err != nil && (!timing.Crontab || m.EveryMs != 0) {
		return refuse("%v", err)
	}
	s := queue.ScheduleSpec{
		Timing: timing,
		Missed: queue.Missed(clampEnum(int32(m.Missed))), SkipIfPending: m.SkipIfPending, Paused: m.Paused,
		Priority: uint8(m.Priority), TTLMs: m.TtlMs, Body: m.Body,
	}
	for i, h := range m.Headers {
		if name := h.GetName(); name == "" || name == tierqv1.ScheduleHeader || name == tierqv1.ScheduledHeader {
			return refuse("headers[%d].name: %q is empty, or is set by the schedule itself: use another name", i, name)
		}
		s.Headers = append(s.Headers, queue.Header{Name: h.GetName(), Value: h.GetValue()})
	}
	switch {
	case len(m.Cron) > queue.MaxScheduleText:
		return refuse("cron: more than %d bytes: use ranges and steps", queue.MaxScheduleText)
	case m.BodyText != "":
		return refuse("body and body_text exclude each other: send one")
	case s.Missed > queue.MissedNone:
		return refuse("missed: %d: use latest, all or none", m.Missed)
	case m.Priority > queue.MaxPriority:
		return refuse("priority: %d: use 0 to %d", m.Priority, queue.MaxPriority)
	case m.TtlMs > maxDurationMs:
		return refuse("ttl_ms: %d is more than ten years", m.TtlMs)
	case len(s.Headers) > queue.MaxScheduleHeaders:
		return refuse("headers: %d, at most %d are allowed", len(s.Headers), queue.MaxScheduleHeaders)
	case s.Bytes() > queue.MaxScheduleBytes:
		return refuse("body: %d bytes with the headers, at most %d are allowed: let the body point to the data",
			s.Bytes(), queue.MaxScheduleBytes)
	}
	return s, nil
}

// timingOf returns the timing that a new schedule gets.
func timingOf(m *tierqv1.ScheduleSpec) queue.Timing {
	return queue.Timing{Cron: m.GetCron(), Zone: m.GetZone(), EverySeconds: m.GetEveryMs() / 1000,
		Crontab: timetable.LegacyDiffers(m.GetCron(), m.GetZone())}
}

// LevelOfSchedule returns the format level that a partition needs for a cron expression, and names the cause in the
// plural. Apply reads no expression, but any host of the partition may lead and must then work out the times.
func LevelOfSchedule(t queue.Timing) (level uint32, what string) {
	if timetable.HasLastDay(t.Cron) {
		return queue.LevelKeep, "cron: expressions with L"
	}
	if t.Crontab {
		return queue.LevelKeep, "cron: expressions that an older version reads differently"
	}
	return queue.LevelLimits, "schedules"
}

// ProtoSchedule returns what a partition has stored of a schedule, as the API has it.
func ProtoSchedule(s *queue.Schedule) *tierqv1.Schedule {
	return &tierqv1.Schedule{
		Name: s.Name, Version: s.Version, LastUnixMs: s.LastTime * 1000, LastAddress: uint64(s.LastAddress),
		Fired: s.Fired, Skipped: s.Skipped,
		Spec: &tierqv1.ScheduleSpec{
			Cron: s.Cron, EveryMs: s.EverySeconds * 1000, Zone: s.Zone, Missed: tierqv1.Missed(s.Missed),
			SkipIfPending: s.SkipIfPending, Paused: s.Paused, Priority: uint32(s.Priority), TtlMs: s.TTLMs,
			Headers: protoHeaders(s.Headers), Body: s.Body,
		},
	}
}
