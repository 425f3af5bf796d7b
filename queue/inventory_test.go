package queue_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
	"github.com/tierq/tierq/queue/store"
)

// checkInventory compares a state's Inventory and Census with its keys, and returns the bytes that Inventory has read.
func checkInventory(h *store.Shard) (read int, err error) {
	s := h.Snapshot()
	defer s.Close()
	var census queue.Census
	var want, got []uint64
	err = s.Each(func(key, value []byte) error {
		if census.Add(key, value); key[0] == 0x02 {
			want = append(want, binary.BigEndian.Uint64(key[1:]))
		}
		return nil
	})
	for from := uint64(0); err == nil; from = got[len(got)-1] + 1 {
		var some []uint64
		some, err = queue.Inventory{Snapshot: s}.InPlace(from, func(n int) error { read += n; return nil })
		if got = append(got, some...); len(some) == 0 {
			break
		}
	}
	if err == nil && !slices.Equal(want, got) {
		err = fmt.Errorf("in place: %v, want %v", got, want)
	}
	return read, errors.Join(err, census.Check())
}

func TestInventoryReadsNoMessageBetweenExpiredMessages(t *testing.T) {
	for _, grouped := range []bool{false, true} {
		m := queuetest.New(t)
		if grouped {
			create := &queue.Group{Stamp: 1, Op: queue.GroupCreate, OperationID: 1, Name: "g", FirstHome: 1}
			create.Config.EnsureDefaults()
			m.Do(create)
		}
		messages, expired := make([]queue.Message, 9000), []queue.Address(nil)
		for i := 3; i < len(messages); i += 16 {
			messages[i].ExpiresAt, expired = 50, append(expired, queue.Address(i+1))
		}
		m.Do(&queue.Enqueue{Stamp: 2, Publishes: []queue.Publish{{Messages: messages}}})
		m.Do(&queue.Retention{Stamp: 100, Reclaim: expired})
		require.EqualValues(t, len(messages)-len(expired), m.Meta().Counters.Messages)
		read, err := checkInventory(m.Shard())
		require.NoError(t, err)
		require.Zero(t, read)
	}
}

func TestCensusMissesNoMessageOrCount(t *testing.T) {
	skipIfShort(t)
	m, pairs := variedState(t)
	s := m.Shard().Snapshot()
	defer s.Close()
	for lost := range pairs {
		var census queue.Census
		i, kind := 0, byte(0)
		require.NoError(t, s.Each(func(key, value []byte) error {
			if i++; i-1 == lost {
				kind = key[0]
			} else {
				census.Add(key, value)
			}
			return nil
		}))
		counted := slices.Contains([]byte{0x01, 0x02, 0x03, 0x11}, kind)
		require.Equal(t, counted, errors.Is(census.Check(), queue.ErrCorrupt), "without a pair of kind %#x", kind)
	}
}
