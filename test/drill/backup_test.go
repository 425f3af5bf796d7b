//go:build linux

package drill

import (
	"path/filepath"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// drillBackupOverdue is RB-25: the fleet's last backup is two days old.
func drillBackupOverdue(d *drilling) {
	f, operator := rig.StartWithTokens(d.t, 2, "")
	d.use(f)
	d.set("TIERQ_TOKEN", rig.OperatorToken)
	d.set("BACKUPS", filepath.Join(d.t.TempDir(), "backups"))
	d.set("TOKEN_FILE", filepath.Join(d.t.TempDir(), "backup.token"))
	_, err := operator.CreateQueue(d.t.Context(), &tierqv1.CreateQueueRequest{Name: "q"})
	require.NoError(d.t, err)
	st, err := operator.FleetStatus(d.t.Context())
	require.NoError(d.t, err)
	saver := f.Client(client.Options{Token: f.NewToken(operator, &tierqv1.Token{Roles: []string{"backup"}})})
	old := &tierqv1.RecordBackupRequest{FleetId: st.FleetId, AgeMs: uint64(48 * time.Hour.Milliseconds())}
	require.NoError(d.t, saver.RecordBackup(d.t.Context(), old))
	d.do("look")
	d.do("token")
	d.do("run")
	d.do("over")
}
