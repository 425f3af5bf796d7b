package wal

// cacheChunkBytes is the step in which the cache grows.
const cacheChunkBytes = 256 << 10

// cacheOrigin is the position of the cache's first byte. It lies above every offset of a segment, so a span with the
// id 0 is never found.
const cacheOrigin = 1 << 33

// batchCache keeps the newest batches as they were written, oldest out first, so that entries that a slower replica
// still wants are not read back from disk. The batches form one stream of bytes, which goes round in the cache's
// memory.
type batchCache struct {
	limit  int64
	added  uint64   // the length of the stream
	chunks [][]byte // together at most limit bytes
}

// nextID is the id that the next add will use, for a batch that begins at segment offset off.
func (c *batchCache) nextID(off int64) uint64 { return cacheOrigin + c.added - uint64(off) }

// add keeps a copy of a batch, in place of the oldest bytes.
func (c *batchCache) add(buf []byte) {
	for len(buf) > 0 && c.limit > 0 {
		n := copy(c.from(c.added), buf)
		c.added, buf = c.added+uint64(n), buf[n:]
	}
}

// from returns the memory of a byte of the stream, up to the end of its chunk.
func (c *batchCache) from(at uint64) []byte {
	at %= uint64(c.limit)
	chunk := at / cacheChunkBytes
	if chunk == uint64(len(c.chunks)) {
		c.chunks = append(c.chunks, make([]byte, min(cacheChunkBytes, uint64(c.limit)-at)))
	}
	return c.chunks[chunk][at%cacheChunkBytes:]
}

// get returns a copy of the record of length n at segment offset off of batch id, or nil.
func (c *batchCache) get(id uint64, off, n uint32) []byte {
	at := id + uint64(off) - cacheOrigin
	if at > c.added || at+uint64(n) > c.added || c.added-at > uint64(c.limit) {
		return nil
	}
	record := make([]byte, n)
	for rest := record; len(rest) > 0; {
		copied := copy(rest, c.from(at))
		at, rest = at+uint64(copied), rest[copied:]
	}
	return record
}
