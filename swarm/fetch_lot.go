package swarm

import "sync"

// readBytes bounds a read and a batch, but for one larger span.
const readBytes = 256 << 10

// origin says how a span gets into the new state.
type origin uint8

const (
	fromSource origin = iota
	fromCopy          // of the member's own pairs, into the stage
	fromStage
	fromOwn // by staying in place
)

func (o origin) isWritten() bool { return o == fromSource || o == fromCopy }

// lot is a list on its way into the stage.
type lot struct {
	spanList
	origins  []origin
	payloads [][]byte
	stale    []Range // of the stage
	local    []byte  // the buffer that keep fills

	reads   int
	arrived chan struct{} // gets a value for each read that has set its payloads

	mu      sync.Mutex
	buffers [][]byte
}

func newLot(list spanList) *lot {
	n := len(list.spans)
	return &lot{spanList: list, origins: make([]origin, n), payloads: make([][]byte, n),
		arrived: make(chan struct{}, n)}
}

func (l *lot) weight() int64 { return int64(min(l.bytes(), windowBytes)) }

// buffer returns memory that lasts until recycle.
func (l *lot) buffer(size uint64) []byte {
	b := buffer(size)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.buffers = append(l.buffers, b)
	return b
}

func (l *lot) recycle() {
	for _, b := range l.buffers {
		recycle(b)
	}
}

// keep returns a function for sift that takes the spans which are still missing.
func (l *lot) keep(from origin) func(int, []byte) bool {
	return func(i int, payload []byte) bool {
		if l.origins[i] != fromSource {
			return false
		}
		if cap(l.local) < len(payload) {
			l.local = l.buffer(uint64(len(payload)))
		}
		l.origins[i], l.payloads[i] = from, append(l.local, payload...)
		l.local = l.payloads[i][len(payload):]
		return true
	}
}

func (l *lot) bytesFrom(from origin) (n uint64) {
	for i, s := range l.spans {
		if l.origins[i] == from {
			n += s.bytes
		}
	}
	return n
}

// batchBytes is what the lot adds to the batch of a merge.
func (l *lot) batchBytes() (n uint64) {
	for i, s := range l.spans {
		if l.origins[i] != fromOwn {
			n += s.bytes + s.pairs*batchEntryBytes
		}
	}
	return n
}

// split returns the numbers of the chosen spans, in groups of at most readBytes.
func (l *lot) split(chosen func(i int) bool) (groups [][]int) {
	var size uint64
	for i, s := range l.spans {
		if !chosen(i) {
			continue
		}
		if size += s.cost(); groups == nil || size > readBytes {
			groups, size = append(groups, nil), s.cost()
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], i)
	}
	return groups
}

func (l *lot) pairs(spans []int) Each {
	return func(yield func(key, value []byte) error) error {
		for _, i := range spans {
			if err := eachPair(l.payloads[i], yield); err != nil {
				return err
			}
		}
		return nil
	}
}
