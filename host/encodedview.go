package host

import (
	"sync"

	"github.com/tierq/tierq/host/catalog"
)

// encodedView keeps the bytes of the view that was asked for last. Labels can make a view large, and every host without
// a replica of the catalog asks for the same one.
type encodedView struct {
	mu      sync.Mutex
	version uint64
	bytes   []byte
}

// of returns the bytes of v, which nobody may change.
func (e *encodedView) of(v *catalog.View) []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.bytes == nil || e.version != v.Version() {
		e.version, e.bytes = v.Version(), catalog.EncodeView(v)
	}
	return e.bytes
}
