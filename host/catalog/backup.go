package catalog

import "github.com/tierq/tierq/queue/code"

// RecordBackup notes when the newest verified backup of the whole fleet began. The last command wins, also with an
// earlier time, so the next backup corrects the time of a wrong clock. The command needs LevelKeep.
type RecordBackup struct{ BeganMs uint64 }

func (*RecordBackup) tag() uint8          { return tagRecordBackup }
func (c *RecordBackup) encode(e *encoder) { e.u64(c.BeganMs) }

func (s *State) recordBackup(c *RecordBackup) (bool, *refusal) {
	switch {
	case !s.d.reached(LevelKeep):
		return false, refuse(code.InvalidArgument, "records of backups need a catalog of level %d", LevelKeep)
	case c.BeganMs == 0:
		return false, refuse(code.InvalidArgument, "the record of a backup needs a time")
	}
	changed := s.d.backupMs != c.BeganMs
	s.d.backupMs = c.BeganMs
	return changed, nil
}

// LastBackupMs returns the Unix time at which the last recorded backup began; 0: there is none.
func (v *View) LastBackupMs() uint64 { return v.d.backupMs }

// encodedBackup is the section of the last backup; nil before the first one.
func (d *data) encodedBackup() []byte {
	if d.backupMs == 0 {
		return nil
	}
	e := &encoder{}
	e.u64(d.backupMs)
	return e.b
}

// checkBackupRole keeps a token that reads all tenants from looking like the token of one tenant.
func checkBackupRole(t AccessToken) *refusal {
	if t.Roles&RoleBackup == 0 || t.Tenant == DefaultTenant && t.Grants == "" && !t.Signs() {
		return nil
	}
	return refuse(code.InvalidArgument, "roles: backup saves the queues of all tenants: create the token in the "+
		"tenant default, without grants and without sqs")
}
