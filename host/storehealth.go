package host

import "github.com/tierq/tierq/queue/store"

// StoreHealth says whether this host's store keeps up with its writers. It returns false on a witness host.
func (h *RaftHost) StoreHealth() (store.Health, bool) {
	if h.states == nil {
		return store.Health{}, false
	}
	return h.states.store.Health(), true
}
