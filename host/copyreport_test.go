package host

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The state machine's last command is entry 19, and entry 20 has added the replica.
func TestAnInstalledStateCountsThoughItEndsInAChangeOfMembers(t *testing.T) {
	r := &running{}
	r.noteReceived(20)
	r.saved(21, 2)
	r.applied.Store(19)
	require.False(t, covers(r.copyReport(), 2, 21), "the state is on its way")
	r.recovered.Store(20)
	require.True(t, covers(r.copyReport(), 2, 21))
	r.noteReceived(30)
	require.False(t, covers(r.copyReport(), 2, 21), "the next state is on its way")
}
