package wal

import (
	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/openfiles"
)

// patientFS waits for a file descriptor when there is none. An open that fails for this reason has changed nothing on
// disk, so it is safe to repeat, unlike a failed write or fsync.
type patientFS struct {
	fileSystem
	logger *zap.Logger
}

func (fs patientFS) waiting(err error) {
	fs.logger.Warn("the Raft log waits for a file descriptor: raise `ulimit -n`", zap.Error(err))
}

func (fs patientFS) Create(name string) (file, error) {
	return openfiles.Retry(fs.waiting, func() (file, error) { return fs.fileSystem.Create(name) })
}

func (fs patientFS) Open(name string) (file, error) {
	return openfiles.Retry(fs.waiting, func() (file, error) { return fs.fileSystem.Open(name) })
}

func (fs patientFS) SyncDir(dir string) error {
	_, err := openfiles.Retry(fs.waiting, func() (any, error) { return nil, fs.fileSystem.SyncDir(dir) })
	return err
}
