//go:build linux && integration

package fault

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/tierq/tierq/test/internal/rig"
)

// A host that loses its directory panics at its next flush, which would fail a test that has passed.
func TestDiskStaysMountedUntilItsHostHasEnded(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	for _, kind := range []string{"small", "loop", "hung"} {
		var h *rig.Host
		t.Run(kind, func(t *testing.T) {
			f := rig.LayFleet(t, 2, 1)
			h = f.Host(1)
			// This is the last cleanup before the fleet's own.
			t.Cleanup(func() {
				if h.Running() {
					assert.FileExists(t, filepath.Join(h.Dir, "identity.json"))
				}
			})
			var disk *rig.Disk
			if kind == "small" {
				h.MountSmall(1 << 30)
			} else {
				disk = h.MountDisk()
			}
			f.StartAll()
			if kind == "hung" {
				disk.Hang()
			}
		})
		if h != nil && !t.Failed() && !rig.Flags.Keep {
			assert.NoDirExists(t, h.Dir, "a mount point cannot be removed")
		}
	}
}
