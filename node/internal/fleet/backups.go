package fleet

import (
	"context"
	"time"

	"github.com/tierq/tierq/host/catalog"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// backupOverdueAfter leaves a daily backup half a day of slack. The alert TierQBackupOverdue has the same bound.
const backupOverdueAfter = 36 * time.Hour

// ExpectBackups turns BackupStatus on. Until the first backup, the age counts from since.
func (m *Member) ExpectBackups(since time.Time) { m.backupsSince.Store(&since) }

// BackupStatus returns nil if no backups are expected, the catalog cannot record one, or this host's clock is refused.
func (m *Member) BackupStatus(v *catalog.View) *tierqv1.BackupStatus {
	since := m.backupsSince.Load()
	now, err := m.raft.Clock().Wall()
	if since == nil || err != nil || !v.Reached(catalog.LevelKeep) {
		return nil
	}
	age := backupAge(uint64(now), v.LastBackupMs(), uint64(max(since.UnixMilli(), 0)))
	return &tierqv1.BackupStatus{
		LastUnixMs: v.LastBackupMs(), AgeMs: age,
		Overdue: age > uint64(backupOverdueAfter.Milliseconds()) && len(v.Owners()) > 0,
	}
}

// backupAge counts a backup from the future as old, so that the record of a wrong clock cannot hide later failures.
func backupAge(nowMs, lastMs, sinceMs uint64) uint64 {
	if lastMs == 0 {
		return nowMs - min(nowMs, sinceMs)
	}
	return max(nowMs, lastMs) - min(nowMs, lastMs)
}

// RecordBackup is an api.RecordBackupFunc. The time is this host's, which the fleet has accepted, so the clock of the
// machine that took the backup does not matter.
func (m *Member) RecordBackup(ctx context.Context, r *tierqv1.RecordBackupRequest) error {
	if own := m.View().Fleet().String(); r.GetFleetId() != own {
		return code.New(code.InvalidArgument, "fleet_id: %.40q is not this fleet, %s: record a backup in the fleet "+
			"that it was taken from", r.GetFleetId(), own)
	}
	now, err := m.raft.Clock().Wall()
	if err != nil {
		return err
	}
	_, err = m.ChangeAndSee(ctx, &catalog.RecordBackup{BeganMs: uint64(now) - min(uint64(now), r.GetAgeMs())})
	return err
}
