package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"

	"github.com/tierq/tierq/internal/fsync"
)

// Probe makes one small durable write in dir, so that the caller can time it. Nobody reads the file.
func Probe(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, probeFile), os.O_WRONLY|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{'\n'}, 0)
	return errors.Join(err, fsync.File(f), f.Close())
}
