package cli

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// replacedStderr keeps the first os.Stderr reachable: its finalizer would close descriptor 2.
var replacedStderr []*os.File

// unblockCrashOutput lets a panic end the process although stderr is a full pipe or socket. The runtime writes a
// panic's text straight to descriptor 2 with all goroutines stopped, and only then to crash.log. So that descriptor
// stops blocking, and os.Stderr becomes another one, whose writes still wait for room.
//
// A terminal or a file is left alone. So is any stderr after an error, since the host can run without this.
func unblockCrashOutput() (restore func()) {
	restore = func() {}
	if info, err := os.Stderr.Stat(); err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
		return restore
	}
	// Other processes may share the open file and its mode. Linux can open a pipe anew, for this process alone.
	if own, err := unix.Open("/proc/self/fd/2", unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err == nil {
		_ = unix.Dup2(own, syscall.Stderr) // After an error the shared file is used, as for a socket.
		_ = unix.Close(own)
	}
	flags, err := unix.FcntlInt(uintptr(syscall.Stderr), unix.F_GETFL, 0)
	if err != nil {
		return restore
	}
	second, err := unix.FcntlInt(uintptr(syscall.Stderr), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return restore
	}
	if flags&unix.O_NONBLOCK == 0 && unix.SetNonblock(second, true) == nil {
		restore = func() { _ = unix.SetNonblock(syscall.Stderr, false) }
	}
	// NewFile sees the mode, and waits for room in Go's poller.
	replacedStderr = append(replacedStderr, os.Stderr)
	os.Stderr = os.NewFile(uintptr(second), os.Stderr.Name())
	return restore
}
