package tracker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/hosttest"
)

// The state machine's last command is entry 19, and entry 20 has added the replica.
func TestAnInstalledStateCountsThoughItEndsInAChangeOfMembers(t *testing.T) {
	h := hosttest.NewParts(t)
	r := h.AddReplica(1)
	r.NoteReceived(20)
	r.OnSaved(21, 2)
	h.Engine.OnApplied(r, 19)
	require.False(t, covers(copyReport(r), 2, 21), "the state is on its way")
	r.SetRecovered(20)
	require.True(t, covers(copyReport(r), 2, 21))
	r.NoteReceived(30)
	require.False(t, covers(copyReport(r), 2, 21), "the next state is on its way")
}
