package host

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/internal/fleettest"
)

func TestDiskReadingOfFullHostsAndWitness(t *testing.T) {
	fleettest.Real(t, "the real time of an fsync")
	f := newTestFleet(t, 2, 1)
	f.startAll()
	for id, h := range f.hosts {
		eventually(t, "the log has synced", func() bool { return h.DiskReading().SyncKnown })
		r := h.DiskReading()
		require.Positive(t, r.SyncTime, "host %d", id)
		require.Positive(t, r.FreeBytes, "host %d", id)
		require.Greater(t, r.TotalBytes, r.FreeBytes, "host %d", id)
	}
	witness := f.hosts[3]
	f.stop(3)
	require.Positive(t, witness.DiskReading().TotalBytes, "after Close")
}

func TestDiskReadingOfWhatIsNotKnown(t *testing.T) {
	read := func(u diskspace.Usage, err error) DiskReading {
		h := newRaftHost(Config{diskUsage: func() (diskspace.Usage, error) { return u, err }})
		setLowDisk(h, true)
		return h.DiskReading()
	}
	require.Equal(t, DiskReading{FreeBytes: 1, TotalBytes: 9, Low: true}, read(diskspace.Usage{Free: 1, Total: 9}, nil))
	require.Equal(t, DiskReading{Low: true}, read(diskspace.Usage{Free: 1}, nil))
	require.Equal(t, DiskReading{Low: true}, read(diskspace.Usage{Free: 1, Total: 9}, errors.New("no statfs")))
}
