package diskspace

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// Reserve is a file without content that holds room for a start on a full disk. A running host never frees it:
// whatever fills the disk would take that room too.
type Reserve struct {
	Path     string
	MaxBytes uint64
}

// Size returns the reserve's size on a file system: an eighth of it, up to MaxBytes.
func (r Reserve) Size(u Usage) uint64 { return min(r.MaxBytes, u.Total/8) }

// Needed says whether a start needs the reserve's room.
func (r Reserve) Needed(u Usage) bool { return u.Free < r.Size(u) }

// Free removes the file, and reports whether there was one.
func (r Reserve) Free() (bool, error) {
	f, err := os.OpenFile(r.Path, os.O_WRONLY|os.O_TRUNC|syscall.O_NOFOLLOW, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		// A journaling file system gives out the freed blocks only after a commit.
		err = errors.Join(f.Sync(), f.Close(), os.Remove(r.Path))
	}
	if err != nil {
		return false, fmt.Errorf("free the reserve: %w", err)
	}
	return true, nil
}

// Make allocates the file, and reports whether the file is there now. Make does nothing if the file would
// take more than a third of the free space, or bring the disk below line.
func (r Reserve) Make(u Usage, line uint64) (bool, error) {
	size := r.Size(u)
	if info, err := os.Stat(r.Path); size == 0 || err == nil && uint64(info.Size()) >= size {
		return true, nil
	}
	if u.Free < 3*size || u.Free >= line && u.Free-size < line {
		return false, nil
	}
	f, err := os.OpenFile(r.Path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return false, fmt.Errorf("make the reserve: %w", err)
	}
	if err := errors.Join(allocate(f, int64(size)), f.Close()); err != nil {
		return false, errors.Join(fmt.Errorf("make the reserve %s: %w", r.Path, err), os.Remove(r.Path))
	}
	return true, nil
}

// allocate gives an empty file blocks. It writes them only if the file system cannot allocate without.
func allocate(f *os.File, size int64) error {
	if err := preallocate(f, size); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	for zeros := make([]byte, 1<<20); size > 0; size -= int64(len(zeros)) {
		if _, err := f.Write(zeros[:min(size, int64(len(zeros)))]); err != nil {
			return err
		}
	}
	return nil
}
