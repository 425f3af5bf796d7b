package wal

import (
	"errors"
	"fmt"
	"syscall"
	"time"
	"unsafe"

	"go.uber.org/zap"
)

// directBytes is the size from which a batch goes past the page cache. The kernel then allocates and copies nothing. A
// smaller batch gains nothing by that.
const directBytes = 64 << 10

// batchWriter has the memory in which batches are encoded, and writes them. Only the log's leader uses it.
//
// A write ends with its last page, in zeros: a page's first write is then always whole, so the kernel never reads it
// first, and what an earlier use left there is gone. A direct write must also begin with a page. The writer therefore
// keeps the head, which is what the batch's first page holds already, in front of the batch.
type batchWriter struct {
	fs     fileSystem
	logger *zap.Logger

	mem  []byte // begins at a page
	seg  *segment
	end  int64  // where the next batch of seg begins
	head []byte // the bytes of end's page before end; fewer if they are not known

	direct    file // of seg; nil if it is not open
	refused   bool // seg takes no direct writes
	told      bool // of a refusal
	wasDirect bool // the last write was, so the page cache lacks the head
}

// begin returns empty memory for a batch of about so many bytes at an offset of seg. The last batch's memory is gone.
func (w *batchWriter) begin(seg *segment, off int64, bytes int) []byte {
	if seg != w.seg || off != w.end {
		w.close()
		w.seg, w.end, w.head, w.refused = seg, off, nil, false
	}
	at := int(off % pageBytes)
	if len(w.mem) > 2*maxGroupBytes {
		w.mem = nil // A rare large save does not keep its memory.
	}
	w.reserve(at + bytes)
	w.head = w.mem[:copy(w.mem, w.head)]
	return w.mem[at:at]
}

// reserve replaces mem if it has fewer bytes, and reports that.
func (w *batchWriter) reserve(bytes int) bool {
	if bytes <= len(w.mem) && w.mem != nil {
		return false
	}
	size := int(alignUp(int64(max(bytes, min(2*len(w.mem), maxGroupBytes), pageBytes)), pageBytes))
	mem := make([]byte, size+pageBytes)
	skip := int(-uintptr(unsafe.Pointer(&mem[0])) % pageBytes)
	w.mem = mem[skip : skip+size : skip+size]
	return true
}

// write makes the batch that begin has started durable in f, the segment's file. It returns how long the copy to the
// page cache took, and how long the disk.
func (w *batchWriter) write(f file, batch []byte) (copied, synced time.Duration, err error) {
	off, at := w.end, int(w.end%pageBytes)
	if w.reserve(at+len(batch)) || &w.mem[at] != &batch[0] { // The batch has outgrown its memory.
		copy(w.mem, w.head)
		copy(w.mem[at:], batch)
	}
	pages := w.mem[:alignUp(int64(at+len(batch)), pageBytes)]
	clear(pages[at+len(batch):])
	whole := len(w.head) == at
	w.end, w.head = alignUp(off+int64(len(batch)), batchAlign), nil
	if upTo := at + int(w.end-off); whole || upTo >= pageBytes {
		w.head = pages[upTo-upTo%pageBytes : upTo]
	}

	began, skip := time.Now(), at
	if whole && w.wasDirect {
		skip = 0
	}
	if w.wasDirect = whole && len(batch) >= directBytes && w.openDirect(); w.wasDirect {
		err := waitPromptly(w.direct, func() error { return w.writeDirect(pages, off-int64(at)) })
		if !w.refused {
			return 0, time.Since(began), err
		}
		w.wasDirect = false
	}
	if _, err := f.WriteAt(pages[skip:], off-int64(at-skip)); err != nil {
		return 0, 0, fmt.Errorf("wal: write %s at %d: %w", w.seg.path, off, err)
	}
	written := time.Now()
	if err := waitPromptly(f, f.Sync); err != nil {
		return 0, 0, fmt.Errorf("wal: sync %s: %w", w.seg.path, err)
	}
	return written.Sub(began), time.Since(written), nil
}

// writeDirect writes and syncs, or sets w.refused. Some file systems refuse only the write, and not the open.
func (w *batchWriter) writeDirect(pages []byte, off int64) error {
	_, err := w.direct.WriteAt(pages, off)
	if errors.Is(err, syscall.EINVAL) {
		w.refuse(err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("wal: write %s at %d: %w", w.seg.path, off, err)
	}
	if err := w.direct.Sync(); err != nil {
		return fmt.Errorf("wal: sync %s: %w", w.seg.path, err)
	}
	return nil
}

// openDirect reports whether the segment takes direct writes. Each segment is tried once.
func (w *batchWriter) openDirect() bool {
	if w.direct == nil && !w.refused {
		f, err := w.fs.OpenDirect(w.seg.path)
		if err != nil {
			w.refuse(err)
			return false
		}
		w.direct = f
	}
	return !w.refused
}

func (w *batchWriter) refuse(why error) {
	if !w.told && !errors.Is(why, errors.ErrUnsupported) {
		w.logger.Info("the Raft log is written through the page cache: direct writes are refused", zap.Error(why))
	}
	w.refused, w.told = true, true
}

func (w *batchWriter) close() {
	if w.direct != nil {
		_ = w.direct.Close() // All that it wrote is synced.
		w.direct = nil
	}
}

var zeroPage [pageBytes]byte
