package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

func TestABackupMayBeRepeatedWhileASoundReplicaIsOutOfReach(t *testing.T) {
	for soundHost, want := range map[uint64]code.Code{2: code.Unavailable, 0: code.Divergent} {
		n := newNightly(t, 1, traffic{})
		n.onStream = func(string, uint32) error { return &code.Error{Code: code.Divergent, LeaderHost: soundHost} }
		_, err := n.on("").Save(t.Context(), []string{"orders"}, t.TempDir(), nil)
		require.Equal(t, want, code.Of(err).Code, "%v", err)
	}
}
