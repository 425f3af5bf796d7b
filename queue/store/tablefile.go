package store

import (
	"bufio"
	"errors"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableWriteBytes is how much of a new table goes to the operating system at once. Pebble buffers 4 KiB, and so makes
// two system calls for each block, which end inside pages.
const tableWriteBytes = 256 << 10

var tableWriters = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, tableWriteBytes) }}

// tableFS buffers the writes of new tables.
type tableFS struct{ vfs.FS }

func (fs tableFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	w := tableWriters.Get().(*bufio.Writer)
	w.Reset(f)
	return &tableFile{File: f, w: w}, nil
}

func (fs tableFS) Unwrap() vfs.FS { return fs.FS }

// tableFile is a table that is being written. Pebble only appends to it, syncs it and closes it, from one goroutine at
// a time.
type tableFile struct {
	vfs.File
	w *bufio.Writer // nil once closed
}

func (f *tableFile) Write(p []byte) (int, error) { return f.w.Write(p) }

func (f *tableFile) Sync() error {
	if err := f.w.Flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *tableFile) SyncData() error {
	if err := f.w.Flush(); err != nil {
		return err
	}
	return f.File.SyncData()
}

// SyncTo only starts the write-back of what has left the buffer, so it never claims a full sync.
func (f *tableFile) SyncTo(length int64) (fullSync bool, err error) {
	_, err = f.File.SyncTo(length)
	return false, err
}

func (f *tableFile) Close() error {
	var err error
	if f.w != nil {
		err = f.w.Flush()
		f.w.Reset(nil)
		tableWriters.Put(f.w)
		f.w = nil
	}
	return errors.Join(err, f.File.Close())
}
