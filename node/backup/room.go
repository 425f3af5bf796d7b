package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tierq/tierq/node/notation"
)

// ErrDiskFull is wrapped by the error of a Fleet's save that has found no room.
var ErrDiskFull = errors.New("the disk is full")

func isDiskFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// withRoomNeeded adds to the error of a full disk how much room the backup needs. Other errors stay as they are.
func (f Fleet) withRoomNeeded(ctx context.Context, dir string, err error) error {
	if !isDiskFull(err) {
		return err
	}
	var needed uint64
	tenants, _ := f.tenants(ctx) // Without them the error has no estimate.
	for name, t := range tenants {
		if f.Tenant == "" || f.Tenant == name {
			needed += max(t.GetChargedBytes(), t.GetStoredBytes())
		}
	}
	room := fmt.Sprintf("%s has %s free", dir, roundedSize(freeBytes(dir)))
	if needed > 0 {
		room = fmt.Sprintf("the backup needs up to about %s, and %s", roundedSize(needed), room)
	}
	return &diskFullError{room: room, cause: err}
}

// diskFullError shows only the root of its cause, which may have come through a call of the client.
type diskFullError struct {
	room  string
	cause error
}

func (e *diskFullError) Error() string {
	return fmt.Sprintf("%v (%v): %s", ErrDiskFull, e.errno(), e.room)
}

func (e *diskFullError) Unwrap() []error { return []error{ErrDiskFull, e.errno()} }

func (e *diskFullError) errno() error {
	errno, _ := errors.AsType[unix.Errno](e.cause)
	return errno
}

// roundedSize rounds up to a whole number of a unit, with at most four digits.
func roundedSize(n uint64) string {
	unit := uint64(1)
	for n/unit >= 10_000 {
		unit <<= 10
	}
	return notation.FormatSize((n + unit - 1) / unit * unit)
}

// freeBytes returns the room that is left on the file system of dir or of its parent, or 0 if that is unknown.
func freeBytes(dir string) uint64 {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil && unix.Statfs(filepath.Dir(dir), &st) != nil {
		return 0
	}
	return uint64(st.Bavail) * uint64(st.Bsize) //nolint:unconvert // The types differ between systems.
}
