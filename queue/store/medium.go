package store

import (
	"errors"
	"io"
	"syscall"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// sectorBytes aligns the offset, length and memory of a direct read.
	sectorBytes = 4096
	// readAheadBytes bounds a read, unless one block is larger.
	readAheadBytes = 512 << 10
)

// medium reads one file after another past the operating system's cache. It keeps the bytes of its last read.
type medium struct {
	vfs.File
	// buffered asks for reads that renew the cache, so that Pebble will read the same bytes.
	buffered bool
	direct   bool

	pace    func(bytes int) error // may be nil
	stopped error                 // the error of pace

	window []byte
	offset int64 // of window in the file
	// askedFrom and askedTo bound the last ReadAt: the block at fault, if the table reader fails.
	askedFrom, askedTo int64
}

func (m *medium) open(fs vfs.FS, path string) (err error) {
	if m.File, err = fs.Open(path); err != nil {
		return err
	}
	m.window, m.askedFrom, m.askedTo = m.window[:0], 0, 0
	if m.direct = !m.buffered && readDirectly(m.File); !m.direct {
		dropCache(m.File)
	}
	return nil
}

// ReadAt serves Pebble's table reader.
func (m *medium) ReadAt(p []byte, offset int64) (int, error) {
	m.askedFrom, m.askedTo = offset, offset+int64(len(p))
	b, err := m.bytes(offset, m.askedTo, offset+4*sectorBytes)
	if err == nil {
		err = checkRead(b, offset)
	}
	return copy(p, b), err
}

// bytes returns [from, to) of the file, valid until the next call. It may read on to the offset ahead.
func (m *medium) bytes(from, to, ahead int64) ([]byte, error) {
	if from < m.offset || to > m.offset+int64(len(m.window)) {
		if err := m.fill(from, max(to, min(ahead, from+readAheadBytes))); err != nil {
			return nil, err
		}
	}
	if to > m.offset+int64(len(m.window)) {
		return nil, damagedf("the file ends before offset %d", to)
	}
	return m.window[from-m.offset : to-m.offset], nil
}

func (m *medium) fill(from, to int64) error {
	m.offset = from &^ (sectorBytes - 1)
	size := int(to-m.offset+sectorBytes-1) &^ (sectorBytes - 1)
	if cap(m.window) < size {
		b := make([]byte, size+sectorBytes)
		m.window = b[-uintptr(unsafe.Pointer(&b[0]))%sectorBytes:]
	}
	n, err := m.File.ReadAt(m.window[:size], m.offset)
	if m.direct && errors.Is(err, syscall.EINVAL) { // the device wants another alignment
		m.direct = false
		dropCache(m.File)
		n, err = m.File.ReadAt(m.window[:size], m.offset)
	}
	m.window = m.window[:n]
	switch {
	case errors.Is(err, syscall.EIO): // a bad sector, or the file system's own checksum
		return damagedf("offset %d: %v", m.offset+int64(n), err)
	case err != nil && !errors.Is(err, io.EOF):
		return err
	case m.pace != nil && m.stopped == nil:
		m.stopped = m.pace(n)
	}
	return m.stopped
}
