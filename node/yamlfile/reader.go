package yamlfile

import (
	"io"
	"runtime/debug"
)

const (
	// firstCollection is the count of values at which a collectingReader forces its first garbage collection. A
	// smaller tree leaves enough room for any garbage.
	firstCollection = maxValues / 2
	// collectionStep is how many values a collectingReader hands out between two collections.
	collectionStep = maxValues / 32
)

// collectingReader hands a text to the parser. While the tree nears its bound, the reader stops the parser at fixed
// steps and at the text's end, and returns the garbage to the operating system.
//
// The parser grows its buffers for a long string and for comments by copying, in steps of many MiB. Go's memory limit
// is soft, and its collector runs beside the program, so on a busy machine several dead buffers would stay resident.
type collectingReader struct {
	text string
	// offset is how many bytes of the text were read, and nodes is their countValues.
	offset, nodes int
	// next is the count of values at which the next collection is due.
	next int
	// collect runs a garbage collection. Tests replace it.
	collect func()
}

func newCollectingReader(text string) *collectingReader {
	return &collectingReader{text: text, next: firstCollection, collect: debug.FreeOSMemory}
}

func (r *collectingReader) Read(p []byte) (int, error) {
	if r.offset == len(r.text) {
		return 0, io.EOF
	}
	n := copy(p, r.text[r.offset:])
	r.nodes += countValues(r.text[r.offset : r.offset+n])
	r.offset += n
	values := r.nodes + r.offset/bytesPerValue
	if values >= r.next || values >= firstCollection && r.offset == len(r.text) {
		r.collect()
		r.next = values + collectionStep
	}
	return n, nil
}
