package store

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// searchedBytes bounds the blocks whose wrong checksum Pebble gets to see. Pebble answers with a search for the
	// flipped bit that cannot be cancelled: up to 327,680 checksums of the whole block.
	searchedBytes = 2 << 10
	// retryPause follows an I/O error, a long scan's read of a damaged block, and a first failure of background work.
	retryPause = 100 * time.Millisecond
)

// checkRead fails a read of a table that holds a damaged block. Pebble reads a table's short footer, or else exactly
// one block with its trailer: its read-ahead only advises the operating system.
func checkRead(raw []byte, offset int64) error {
	if len(raw) <= searchedBytes {
		return nil
	}
	return checkSum(raw, offset)
}

// checkSum compares a block with the masked CRC-32C in its trailer.
func checkSum(raw []byte, offset int64) error {
	if found, stated := checksums(raw); found != stated {
		return damagedf("the block of %d bytes at offset %d has a wrong checksum", len(raw), offset)
	}
	return nil
}

// checkedFS puts Pebble's reads of tables through checkRead.
type checkedFS struct {
	vfs.FS
	store *Store
}

func (fs checkedFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return &checkedFile{f, fs.store, name, slices.Contains(opts, vfs.SequentialReadsOption)}, nil
}

func (fs checkedFS) Unwrap() vfs.FS { return fs.FS }

type checkedFile struct {
	vfs.File
	store *Store
	path  string
	// sequential is set for a compaction or a long scan.
	sequential bool
}

func (f *checkedFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	switch {
	case err == nil:
		if err = checkRead(p, offset); err != nil && f.sequential {
			time.Sleep(retryPause)
		}
	case errors.Is(err, syscall.EIO), errors.Is(err, io.EOF) && n < len(p):
		// Pebble takes neither for damage, and the fault may pass. A scrub of the table decides.
		if f.store.damage.add(f.path); f.store.damage.mayLog() {
			f.store.backgroundError(fmt.Errorf("read %s at offset %d: %w", f.path, offset, err))
		}
		time.Sleep(retryPause)
	}
	return n, err
}
