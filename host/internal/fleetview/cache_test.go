package fleetview

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/task"
)

// The node answers from the view that OnChange gave it, so an answer must not overtake that call.
func TestAwaitEndsAfterOnChange(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	var cache *Cache
	var meanwhile error
	cache = NewCache(CacheOptions{
		Self: 1, Log: zap.NewNop(), Identity: &datadir.Identity{}, Status: NewStatus(zap.NewNop(), task.NewGroup()),
		Book:     NewAddressBook(nil, func(uint64, string) {}),
		OnChange: func(v *catalog.View) { meanwhile = cache.Await(ended, v.Version()) },
	})
	s := catalog.NewState()
	members := []catalog.Replica{{ID: 1, HostID: 1, Birth: catalog.BirthInitial}}
	s.Apply(1, &catalog.InitFleet{FleetID: catalog.FleetID{1}, Members: members})
	v := s.Seal()

	cache.Set(v)

	require.ErrorIs(t, meanwhile, context.Canceled)
	require.NoError(t, cache.Await(ended, v.Version()))
}
