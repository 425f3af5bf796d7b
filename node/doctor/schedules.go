package doctor

import (
	"cmp"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

var scheduleProblems = map[string]problem{
	tierqv1.ScheduleWarningSkipping:   scheduleSkipping,
	tierqv1.ScheduleWarningLegacyCron: scheduleLegacy,
	tierqv1.ScheduleWarningOldZones:   zonesOld,
}

// schedules reports what a partition says of its schedules. full is the cause of a refusal for lack of room.
func (e *Examination) schedules(s subject, p *tierqv1.Partition, full cause) {
	if p.ScheduleFault != "" {
		if f := e.find(scheduleStuck, s.because(scheduleCause(p, full))); f != nil {
			f.Detail = p.ScheduleFault
		}
	}
	for _, w := range p.ScheduleWarnings {
		if f := e.find(cmp.Or(scheduleProblems[w.Kind], scheduleStuck), s); f != nil {
			f.Detail = w.Detail
		}
	}
}
