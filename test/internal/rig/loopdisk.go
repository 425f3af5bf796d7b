//go:build linux

package rig

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Disk is a file system of one host's own, on a loop device, that a test can hang or slow down.
type Disk struct {
	host *Host
	// root is the open top directory. Freezes use it and no path: after an unmount, the path would name the file system
	// of the machine.
	root *os.File
}

// The requests of fsfreeze(8), from linux/fs.h.
const (
	ioctlFreeze = 0xc0045877
	ioctlThaw   = 0xc0045878
)

// diskBytes is the size of a Disk. Its image is a sparse file.
const diskBytes = 2 << 30

// diskRemover waits for the end of its input, and then thaws the file system that is open as descriptor 3 and unmounts
// it. It is a process of its own, so it also works after the test was killed or has timed out. Without a thaw, a host
// that waits for a frozen file system cannot even be killed.
const diskRemover = `read -r _; fsfreeze --unfreeze /proc/self/fd/3 2>/dev/null; umount --lazy "$1"`

// MountDisk makes the data directory of a host that has not started yet a Disk. The disk is thawed and unmounted when
// the test or its process ends. MountDisk skips the test if it lacks a tool or the right to mount.
func (h *Host) MountDisk() *Disk {
	t := h.Fleet.T
	t.Helper()
	for _, tool := range []string{"mkfs.ext4", "mount", "umount", "fsfreeze"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs a file system that can be frozen: %v: install e2fsprogs, mount and util-linux", err)
		}
	}
	image := h.Dir + ".img"
	require.NoError(t, os.WriteFile(image, nil, 0o600))
	require.NoError(t, os.Truncate(image, diskBytes))
	require.NoError(t, os.MkdirAll(h.Dir, 0o700))
	require.NoError(t, runTool("mkfs.ext4", "-q", "-F", "-E", "lazy_journal_init=1", image))
	if err := runTool("mount", "-o", "loop,noinit_itable", image, h.Dir); err != nil {
		t.Skipf("needs the right to mount a file system, and a loop device: %v", err)
	}
	root, err := os.Open(h.Dir)
	require.NoError(t, err)
	d := &Disk{host: h, root: root}
	d.removeAtEnd()
	require.NoError(t, os.Remove(image)) // The loop device keeps the file until the unmount.
	// A host wants an empty directory.
	require.NoError(t, os.Remove(filepath.Join(h.Dir, "lost+found")))
	h.Configure("low_space_bytes: 33554432\n")
	return d
}

func (d *Disk) removeAtEnd() {
	t := d.host.Fleet.T
	t.Helper()
	remover := exec.Command("sh", "-c", diskRemover, "sh", d.host.Dir)
	remover.ExtraFiles = []*os.File{d.root}
	remover.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // A signal to the test's process group must not end it.
	input, err := remover.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, remover.Start())
	d.host.Fleet.mounts = append(d.host.Fleet.mounts, mount{
		thaw: func() { _ = d.ioctl(ioctlThaw) }, // It fails if the disk is not frozen.
		unmount: func() {
			assert.NoError(t, errors.Join(d.root.Close(), input.Close(), remover.Wait()), "unmount %s", d.host.Dir)
		},
	})
}

// Hang makes every write to the disk wait until Thaw. Reads go on. A Kill or Stop of the host waits for the thaw too.
func (d *Disk) Hang() {
	d.host.Fleet.T.Helper()
	require.NoError(d.host.Fleet.T, d.ioctl(ioctlFreeze), "freeze %s", d.host.Dir)
}

// Thaw ends a Hang.
func (d *Disk) Thaw() {
	d.host.Fleet.T.Helper()
	require.NoError(d.host.Fleet.T, d.ioctl(ioctlThaw), "thaw %s", d.host.Dir)
}

// Slow hangs the disk for the time hung and thaws it for the time thawed, again and again, until end is called or the
// test ends.
func (d *Disk) Slow(hung, thawed time.Duration) (end func()) {
	t := d.host.Fleet.T
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for assert.NoError(t, d.ioctl(ioctlFreeze), "freeze %s", d.host.Dir) {
			<-time.After(hung)
			assert.NoError(t, d.ioctl(ioctlThaw), "thaw %s", d.host.Dir)
			select {
			case <-stop:
				return
			case <-time.After(thawed):
			}
		}
	})
	end = sync.OnceFunc(func() { close(stop); running.Wait() })
	t.Cleanup(end)
	return end
}

func (d *Disk) ioctl(request uintptr) error {
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, d.root.Fd(), request, 0); errno != 0 {
		return errno
	}
	return nil
}
