package diskspace

import (
	"errors"
	"math"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

const mib = 1 << 20

// testDisk has its line at 100 MiB.
func testDisk(freeMiB *uint64) *Disk {
	return NewDisk(func() (Usage, error) { return Usage{Free: *freeMiB * mib, Total: 1 << 40}, nil }, 100*mib)
}

func TestStatesShareTheRoom(t *testing.T) {
	free := uint64(300)
	d := testDisk(&free)
	require.ErrorContains(t, d.Receive(1, 101*mib, 0), "needs 302 MiB free and has 300 MiB")
	require.Error(t, d.Receive(1, math.MaxUint64, 0))
	require.NoError(t, d.Receive(1, 60*mib, 0))
	require.EqualValues(t, 80*mib, d.Spare())
	require.Error(t, d.Receive(2, 60*mib, 0), "each fits alone")

	require.NoError(t, d.Install(3, 200*mib), "an install goes before streams")
	require.Error(t, d.Install(4, 200*mib))
	require.Error(t, d.Receive(1, 60*mib, mib))
	d.EndInstall(3)
	require.EqualValues(t, 200*mib, d.Spare(), "a refusal leaves no promise")

	free = 20
	require.Zero(t, d.Spare())
	require.NoError(t, d.Receive(1, SmallState, 0), "a drained queue's state is taken below the line")
	require.NoError(t, d.Install(1, SmallState))
}

func TestMissedEntriesAreRationed(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		free := uint64(40)
		d := testDisk(&free)
		require.NoError(t, d.CatchUp(10*mib))
		<-time.After(rationTime)
		require.Error(t, d.CatchUp(mib), "below the line there is one ration")
		free = 120
		require.NoError(t, d.CatchUp(30*mib))
		require.Error(t, d.CatchUp(mib))
		free = 256
		require.NoError(t, errors.Join(d.CatchUp(100*mib), d.CatchUp(100*mib)))
	})
}

func TestUnknownFreeSpaceRefusesNothing(t *testing.T) {
	d := NewDisk(func() (Usage, error) { return Stat(filepath.Join(t.TempDir(), "absent")) }, 100*mib)
	require.NoError(t, errors.Join(d.Receive(1, 1<<40, 0), d.Install(1, 1<<40), d.CatchUp(mib)))
}

func TestReserveIsMadeOnlyIfItDoesNoHarm(t *testing.T) {
	r := Reserve{Path: filepath.Join(t.TempDir(), "reserve"), MaxBytes: 2 * mib}
	for freeMiB, want := range map[uint64]bool{5: false, 6: true, 101: false, 102: true} {
		made, err := r.Make(Usage{Free: freeMiB * mib, Total: 1 << 30}, 100*mib)
		require.NoError(t, err)
		freed, err := r.Free()
		require.NoError(t, err)
		require.Equal(t, []bool{want, want}, []bool{made, freed}, "with %d MiB free", freeMiB)
	}
}
