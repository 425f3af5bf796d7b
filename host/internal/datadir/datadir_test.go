package datadir

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
)

func TestLockDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	l, err := LockDir(dir)
	require.NoError(t, err)
	_, err = LockDir(dir)
	require.EqualError(t, err, "data directory "+dir+" is in use by another host of this process: stop that host, or "+
		"use another data directory")
	require.NoError(t, os.WriteFile(filepath.Join(dir, LockFile), []byte("4242\n"), 0o640))
	_, err = LockDir(dir)
	require.ErrorContains(t, err, "process 4242")
	require.NoError(t, l.Release())
	l, err = LockDir(dir)
	require.NoError(t, err)
	require.NoError(t, l.Release())
}

func TestIdentity(t *testing.T) {
	dir := t.TempDir()
	var id, again Identity
	require.NoError(t, id.Open(dir, 3, catalog.HostFull))
	fleet, members := catalog.FleetID{5}.String(), []catalog.Replica{{ID: 1, HostID: 3, Birth: catalog.BirthInitial}}
	require.NoError(t, id.SetFleet(fleet, members))
	require.NoError(t, again.Open(dir, 3, catalog.HostFull))
	require.Equal(t, members, again.Members())
	require.Equal(t, fleet, again.Fleet())
	require.Equal(t, id.Incarnation(), again.Incarnation())

	err := again.Open(dir, 4, catalog.HostFull)
	require.ErrorContains(t, err, "belongs to host 3, but this is host 4")
	err = again.Open(dir, 3, catalog.HostWitness)
	require.ErrorContains(t, err, "belongs to a full host, but host 3 is configured as witness")

	path := filepath.Join(dir, IdentityFile)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	for _, bad := range []string{"", "{}", string(b[:len(b)/2]), string(b[:20]) + "9" + string(b[21:])} {
		require.NoError(t, os.WriteFile(path, []byte(bad), 0o640))
		err = again.Open(dir, 3, catalog.HostFull)
		require.ErrorContains(t, err, path)
	}
	require.NoError(t, os.Remove(path))
	require.NoError(t, os.Mkdir(filepath.Join(dir, LogDir), 0o750))
	err = again.Open(dir, 3, catalog.HostFull)
	require.ErrorContains(t, err, "has data but no identity.json")
}

// TestCrashFile: the next start knows whether the process panicked.
func TestCrashFile(t *testing.T) {
	dir := t.TempDir()
	c, panicked, err := OpenCrashFile(dir, zap.NewNop())
	require.NoError(t, err)
	require.False(t, panicked)
	c.Close()
	require.NoError(t, os.WriteFile(filepath.Join(dir, crashFile), []byte("panic: "), 0o640))
	c, panicked, err = OpenCrashFile(dir, zap.NewNop())
	require.NoError(t, err)
	require.True(t, panicked)
	c.Close()
	require.FileExists(t, filepath.Join(dir, lastCrashFile))
	c, panicked, err = OpenCrashFile(dir, zap.NewNop())
	require.NoError(t, err)
	require.False(t, panicked)
	c.Close()
}

func TestCrashFileTellsAFailedDiskFromABug(t *testing.T) {
	for text, byDisk := range map[string]bool{
		"panic: wal: read 1.seg: input/output error\n\ngoroutine 7 [running]:":    true,
		"panic: write 2.sst: no space left on device\n\ngoroutine 7 [running]:":   true,
		"panic: index out of range\n\ngoroutine 7 [running]:\ninput/output error": false,
	} {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, crashFile), []byte(text), 0o600))
		c, panicked, err := OpenCrashFile(dir, zap.NewNop())
		require.NoError(t, err)
		c.Close()
		require.True(t, panicked)
		require.Equal(t, byDisk, c.DiskFailed, text)
	}
}

// The test runs itself as a process that opens two hosts' crash files, closes the newer one, and panics.
func TestCrashFilePassesToAHostThatStays(t *testing.T) {
	if dir := os.Getenv("TIERQ_TEST_CRASH"); dir != "" {
		var c *CrashFile
		for _, name := range []string{"stays", "closes"} {
			err := os.Mkdir(filepath.Join(dir, name), 0o700)
			require.NoError(t, err)
			c, _, err = OpenCrashFile(filepath.Join(dir, name), zap.NewNop())
			require.NoError(t, err)
		}
		c.Close()
		panic("on purpose")
	}
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "TIERQ_TEST_CRASH="+dir)
	require.Error(t, cmd.Run())
	report, err := os.ReadFile(filepath.Join(dir, "stays", crashFile))
	require.NoError(t, err)
	require.Contains(t, string(report), "panic: on purpose")
}
