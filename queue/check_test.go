package queue_test

import (
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

func checkKeys(h *store.Shard) error {
	s := h.Snapshot()
	defer s.Close()
	return queue.CheckSnapshot(s, nil)
}
