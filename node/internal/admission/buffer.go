package admission

import (
	"math/bits"
	"sync"
)

// maxPooledBits bounds the buffers that are reused to 2 MiB: a pool's memory is charged to nobody.
const maxPooledBits = 21

// buffers holds a pool for each power of two, so that a small request never pins a large buffer.
var buffers [maxPooledBits + 1]sync.Pool

type buffer struct{ data []byte }

func classOf(size int) int { return bits.Len(uint(max(size, 1) - 1)) }

// newBuffer returns size bytes of any content.
func newBuffer(size int) *buffer {
	class := classOf(size)
	if class > maxPooledBits {
		return &buffer{make([]byte, size)}
	}
	if b, ok := buffers[class].Get().(*buffer); ok {
		b.data = b.data[:size]
		return b
	}
	return &buffer{make([]byte, size, 1<<class)}
}

func (b *buffer) free() {
	if class := classOf(cap(b.data)); class <= maxPooledBits {
		buffers[class].Put(b)
	}
}
