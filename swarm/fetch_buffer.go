package swarm

import "sync"

// bufferBytes has room for the reply to a usual read.
const bufferBytes = readBytes + readBytes/4

var buffers = sync.Pool{New: func() any { return new([bufferBytes]byte) }}

// buffer returns an empty slice with room for size bytes.
func buffer(size uint64) []byte {
	if size > bufferBytes {
		return make([]byte, 0, size)
	}
	return buffers.Get().(*[bufferBytes]byte)[:0]
}

// recycle takes a slice that nobody uses any more.
func recycle(b []byte) {
	if cap(b) == bufferBytes {
		buffers.Put((*[bufferBytes]byte)(b[:bufferBytes]))
	}
}
