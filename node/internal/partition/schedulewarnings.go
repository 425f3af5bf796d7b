package partition

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/internal/timetable"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	// skippingAfterRuns is how many runs in a row a schedule must have skipped to count as skipping.
	skippingAfterRuns = 3
	// skippingWarnAfter is how long those runs must span for a warning, because a long job is no fault.
	skippingWarnAfter = 15 * time.Minute
	// maxScheduleWarnings bounds a partition's warnings of one kind.
	maxScheduleWarnings = 10
)

// scheduleReview spares surveys the parsing of all schedules. Safe for concurrent use.
type scheduleReview struct {
	changes atomic.Uint64
	last    atomic.Pointer[reviewed]
}

// reviewed is what the definitions of the schedules say after a number of changes.
type reviewed struct {
	changes uint64
	legacy  []*tierqv1.ScheduleWarning
	zoned   string   // a schedule that depends on the time zone database
	maySkip []string // the schedules with SkipIfPending
}

func (p *Partition) reviewSchedules() *reviewed {
	r := &reviewed{changes: p.review.changes.Load()}
	if last := p.review.last.Load(); last != nil && last.changes == r.changes {
		return last
	}
	list, err := p.reader.Schedules("", queue.MaxSchedules)
	for _, s := range list {
		if len(r.legacy) < maxScheduleWarnings && isLegacy(&s) {
			r.legacy = append(r.legacy, scheduleWarning(tierqv1.ScheduleWarningLegacyCron,
				"schedule %s has the times that an earlier version gave to '%s', and a crontab gives it others: "+
					"to keep the times, change the expression to '%s'; to get the crontab's, delete the schedule "+
					"and create it again", s.Name, s.Cron, timetable.Respell(s.Cron, s.Zone)))
		}
		if s.Cron != "" && s.Zone != "UTC" && !s.Paused {
			r.zoned = s.Name
		}
		if s.SkipIfPending && !s.Paused {
			r.maySkip = append(r.maySkip, s.Name)
		}
	}
	if err == nil {
		p.review.last.Store(r)
	}
	return r
}

func scheduleWarning(kind, format string, args ...any) *tierqv1.ScheduleWarning {
	return &tierqv1.ScheduleWarning{Kind: kind, Detail: fmt.Sprintf(format, args...)}
}

// ScheduleWarnings reads the stored records, so any replica answers, also a cold one. A record that cannot be read
// gives no warning.
func (p *Partition) ScheduleWarnings() (list []*tierqv1.ScheduleWarning) {
	if p.reader.Meta().Schedules == 0 {
		return nil
	}
	r := p.reviewSchedules()
	for _, name := range r.maySkip {
		if w := p.skippingWarning(name); w != nil {
			if list = append(list, w); len(list) == maxScheduleWarnings {
				break
			}
		}
	}
	if r.zoned != "" && timetable.Zones().IsOld(time.UnixMilli(int64(p.raft.Wall()))) {
		list = append(list, scheduleWarning(tierqv1.ScheduleWarningOldZones,
			"schedule %s uses a time zone, and the time zone database of host %d, version %s, is more than a year "+
				"old: upgrade TierQ, or update the machine's tzdata and restart the host",
			r.zoned, p.host, timetable.Zones().Version))
	}
	return append(list, r.legacy...)
}

// skipping says what a schedule waits for; nil if it does not count as skipping. A paused group comes first.
func (p *Partition) skipping(s *queue.Schedule) (_ *tierqv1.ScheduleSkipping, paused bool) {
	if s.SkippedInRow < skippingAfterRuns {
		return nil, false
	}
	run, err := p.reader.PendingRun(s)
	if err != nil || run.Address == 0 {
		return nil, false
	}
	out := &tierqv1.ScheduleSkipping{
		Runs: s.SkippedInRow, SinceUnixMs: s.SkippingSince * 1000, Address: uint64(run.Address),
	}
	for _, id := range run.Groups {
		if g, exists := p.reader.Group(id); g.Config.Paused {
			out.Groups, paused = slices.Insert(out.Groups, 0, g.Name), true
		} else if exists {
			out.Groups = append(out.Groups, g.Name)
		}
	}
	return out, paused
}

func (p *Partition) skippingWarning(name string) *tierqv1.ScheduleWarning {
	s, _, err := p.reader.Schedule(name)
	if err != nil {
		return nil
	}
	skipping, paused := p.skipping(&s)
	if skipping == nil || !paused && time.Duration(s.After-s.SkippingSince)*time.Second < skippingWarnAfter {
		return nil
	}
	q, number := p.named()
	return scheduleWarning(tierqv1.ScheduleWarningSkipping, "%s", api.ScheduleSkipping(q.Tenant,
		&tierqv1.Schedule{Queue: q.Name, Name: name, Partition: number, Skipping: skipping}, paused))
}
