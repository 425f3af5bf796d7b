//go:build sim && linux && amd64

package machine

import (
	"syscall"
	"time"
)

// Drive is the hardware below a file system. The zero value takes no time and never fails.
type Drive struct {
	// SyncTime is the mean time of an fsync.
	SyncTime time.Duration
	// Hung makes writes and fsyncs wait until it is false again.
	Hung bool
	// The shares of the reads, writes and fsyncs that fail with EIO.
	ReadErrors, WriteErrors, SyncErrors float64
	// FailingRead makes one read fail with EIO: 1 is the next. It counts down with each read.
	FailingRead int
}

// wait calls begun outside the process. It lets the disk take the time that begun returns, and longer while it hangs.
func (p *process) wait(begun func() time.Duration) {
	if p.offline {
		return
	}
	for _, mu := range p.world.SharedLocks {
		if !mu.TryLock() { // Nobody else blocks with the lock, so the caller holds it.
			defer mu.Lock()
		}
		mu.Unlock()
	}
	var d time.Duration
	Outside(func() { d = begun() })
	time.Sleep(p.world.around(d))
	for p.Drive.Hung {
		time.Sleep(20 * time.Millisecond)
	}
}

// fails decides whether an operation fails. A failure takes time, or a loop of retries would stop the clock.
func (p *process) fails(share float64) bool {
	if share == 0 || p.offline || p.world.rand.Float64() >= share {
		return false
	}
	p.wait(func() time.Duration { return 100 * time.Microsecond })
	return true
}

func (p *process) read(f *file, b []byte, off int64) (int, syscall.Errno) {
	share := p.Drive.ReadErrors
	if p.Drive.FailingRead > 0 && !p.offline {
		if p.Drive.FailingRead--; p.Drive.FailingRead == 0 {
			share = 1
		}
	}
	if p.fails(share) {
		return 0, syscall.EIO
	}
	return f.ReadAt(b, off), 0
}

// write appends if the file was opened for that. It returns the offset behind the written bytes.
func (p *process) write(f *file, b []byte, off int64) (n int, end int64, errno syscall.Errno) {
	if p.Drive.Hung {
		p.wait(func() time.Duration { return 0 })
	}
	if p.fails(p.Drive.WriteErrors) {
		return 0, off, syscall.EIO
	}
	if f.appends {
		off = f.Size()
	}
	p.world.trace(b[:min(len(b), 64<<10)])
	n, errno = f.WriteAt(b, off)
	return n, off + int64(n), errno
}

func (p *process) sync(f *file) syscall.Errno {
	p.Syncs++
	p.world.Syncs++
	s := f.BeginSync()
	p.wait(func() time.Duration {
		if p.OnSync != nil {
			p.OnSync(f.path)
		}
		return p.Drive.SyncTime
	})
	if p.fails(p.Drive.SyncErrors) {
		s.Fail()
		return syscall.EIO
	}
	s.End()
	return 0
}
