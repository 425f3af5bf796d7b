package wal

import (
	"errors"
	"syscall"
	"time"

	"go.uber.org/zap"
)

// patientFS waits for a file descriptor when there is none. An open that fails for this reason has changed nothing on
// disk, so it is safe to repeat, unlike a failed write or fsync.
type patientFS struct {
	fileSystem
	logger *zap.Logger
}

// retry gives up after a minute: a host that stops is restarted, and a host that hangs is not.
func (fs patientFS) retry(open func() (file, error)) (file, error) {
	for began, first := time.Now(), true; ; first = false {
		f, err := open()
		if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) || time.Since(began) >= time.Minute {
			return f, err
		}
		if first {
			fs.logger.Warn("the Raft log waits for a file descriptor: raise `ulimit -n`", zap.Error(err))
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (fs patientFS) Create(name string) (file, error) {
	return fs.retry(func() (file, error) { return fs.fileSystem.Create(name) })
}

func (fs patientFS) Open(name string) (file, error) {
	return fs.retry(func() (file, error) { return fs.fileSystem.Open(name) })
}

func (fs patientFS) SyncDir(dir string) error {
	_, err := fs.retry(func() (file, error) { return nil, fs.fileSystem.SyncDir(dir) })
	return err
}
