package cli

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// replacedStderr keeps the original os.Stderr from being garbage collected, because its finalizer would close file
// descriptor 2.
var replacedStderr []*os.File

// unblockCrashOutput makes sure that a panic ends the process even if stderr is a full pipe or socket. The Go runtime
// stops all goroutines, writes the panic directly to file descriptor 2, and only then writes crash.log, so a blocked
// write would hang the host for ever. The function therefore makes descriptor 2 non-blocking, and points os.Stderr at a
// duplicate whose writes still wait for space.
//
// The function does nothing if stderr is a terminal or a file. It also gives up silently after an error, because the
// host can run without this protection.
func unblockCrashOutput() (restore func()) {
	restore = func() {}
	if info, err := os.Stderr.Stat(); err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
		return restore
	}
	// Other processes may share this open file, and would see the non-blocking mode too. On Linux, reopening the pipe
	// through /proc gives this process its own open file.
	if own, err := unix.Open("/proc/self/fd/2", unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err == nil {
		// If Dup2 fails, the process keeps the shared open file, as it does for a socket.
		_ = unix.Dup2(own, syscall.Stderr)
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
	// os.NewFile detects the non-blocking mode, so writes to the new file wait for space in Go's poller.
	replacedStderr = append(replacedStderr, os.Stderr)
	os.Stderr = os.NewFile(uintptr(second), os.Stderr.Name())
	return restore
}
