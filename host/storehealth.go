package host

import (
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// StoreHealth says whether this host's store keeps up with its writers. It returns false on a witness host.
func (h *RaftHost) StoreHealth() (store.Health, bool) {
	if h.states == nil {
		return store.Health{}, false
	}
	return h.states.store.Health(), true
}

// LiveBytes sums what this host's running full replicas store, as the byte quota counts it.
func (h *RaftHost) LiveBytes() (n uint64) {
	h.replicas.Range(func(_, v any) bool {
		if reader, ok := v.(*running).state.get(); ok {
			u := queue.UsageOf(reader)
			n += u.Bytes + u.OverheadBytes
		}
		return true
	})
	return n
}
