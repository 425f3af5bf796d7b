package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue/code"
)

func TestABackupWaitsForBusyHosts(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		for _, refusal := range []code.Code{
			code.Backpressure, code.ReadOnlyDegraded, code.NoLeader, code.QuorumLost, code.NotReplica,
		} {
			n, left := newNightly(t, 1, traffic{}), 20
			n.onStream = func(string, uint32) error {
				if left--; left < 0 {
					return nil
				}
				return code.New(refusal, "")
			}
			n.save("")

			left = 1000
			_, err := n.on("").Save(t.Context(), []string{"orders"}, t.TempDir(), nil)
			require.True(t, code.Is(err, refusal), "the wait has an end: %v", err)
		}
	})
}

func TestABackupWaitsForABusyHostWhileTheOtherIsDown(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n, tries := newNightly(t, 1, traffic{}), 0
		n.onStream = func(string, uint32) error {
			switch tries++; {
			case tries%2 == 0:
				return code.New(code.Unavailable, "")
			case tries < 20:
				return code.New(code.NoLeader, "")
			}
			return nil
		}
		n.save("")
	})
}
