package host

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// makeDirectory is os.MkdirAll, but the names survive a power loss: it calls sync for the parent of each new
// directory. The parent of dir is synced in any case, because an installer may have made dir a moment ago.
func makeDirectory(dir string, sync func(dir string) error) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); err == nil {
		_ = sync(parent) // the parent of a mount point may be unreadable, or unable to sync
		return nil
	}
	if _, err := os.Stat(parent); errors.Is(err, fs.ErrNotExist) {
		if err := makeDirectory(parent, sync); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return sync(parent)
}
