package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/tierq/tierq/internal/fsync"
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

// MakeDirectory creates dir and its parents, durably.
func MakeDirectory(dir string) error { return makeDirectory(dir, SyncDirectory) }

// ReplaceFile replaces path, durably: after a crash the file has its whole old or new content.
func ReplaceFile(path string, b []byte) error {
	next := path + ".next"
	if err := WriteSynced(next, b); err != nil {
		return fmt.Errorf("write %s: %w", next, err)
	}
	if err := os.Rename(next, path); err != nil {
		return err
	}
	return SyncDirectory(filepath.Dir(path))
}

// WriteSynced creates or truncates path, writes data, and returns once they are on disk.
func WriteSynced(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = fsync.File(f)
	}
	return errors.Join(err, f.Close())
}

// SyncDirectory makes renames and creations in dir durable.
func SyncDirectory(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	if err := errors.Join(fsync.File(d), d.Close()); err != nil {
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	return nil
}

// Exists says whether there is a file, a directory or a link at path.
func Exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// SaysDiskFull says whether an error or a panic is about a full disk. The engine passes on only the text.
func SaysDiskFull(failure any) bool {
	text := fmt.Sprint(failure)
	return strings.Contains(text, syscall.ENOSPC.Error()) || strings.Contains(text, syscall.EDQUOT.Error())
}
