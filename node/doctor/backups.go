package doctor

import (
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// backups warns if the fleet's backups have stopped, or have never begun. s is nil if the fleet cannot tell.
func (e *Examination) backups(s *tierqv1.BackupStatus) {
	if s == nil {
		return
	}
	f := e.unless(!s.Overdue, backupOverdue, subject{name: "backups"})
	if f == nil {
		return
	}
	const fix = ": start the backup timer, or read its log (RB-25)"
	hours := s.AgeMs / uint64(time.Hour.Milliseconds())
	if s.LastUnixMs == 0 {
		f.say("the fleet has recorded no backup in its %d hours"+fix, hours)
		return
	}
	f.say("the last backup began at %s, %d hours from the fleet's present time"+fix,
		time.UnixMilli(int64(s.LastUnixMs)).UTC().Format(time.RFC3339), hours)
}
