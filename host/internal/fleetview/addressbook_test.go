package fleetview

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
)

func TestAddressBook(t *testing.T) {
	told := map[uint64]string{}
	listed := []catalog.Host{{ID: 1, RaftAddr: "a:1", PeerAddr: "a:2"}, {ID: 2, RaftAddr: "b:1", PeerAddr: "b:2"}}
	b := NewAddressBook(listed, func(id uint64, address string) { told[id] = address })
	at := func(id uint64, raft, peer string) {
		t.Helper()
		require.Equal(t, raft, told[id])
		got, _ := b.PeerAddress(id)
		require.Equal(t, peer, got)
	}
	at(2, "b:1", "b:2")
	s := catalog.NewState()
	members := []catalog.Replica{{ID: 1, HostID: 1, Birth: catalog.BirthInitial}}
	s.Apply(1, &catalog.InitFleet{FleetID: catalog.FleetID{1}, Members: members})
	s.Apply(2, &catalog.RegisterHost{
		Host: catalog.Host{ID: 2, Role: catalog.HostFull, RaftAddr: "c:1", PeerAddr: "c:2"},
	})
	s.Apply(3, &catalog.RegisterHost{
		Host: catalog.Host{ID: 3, Role: catalog.HostFull, RaftAddr: "d:1", PeerAddr: "d:2"},
	})
	b.update(s.Seal())
	at(2, "c:1", "c:2")
	at(3, "d:1", "d:2")
	b.flip(2)
	at(2, "b:1", "b:2")
	b.update(s.Seal())
	at(2, "b:1", "b:2")
	b.flip(2)
	at(2, "c:1", "c:2")
	b.flip(3)
	at(3, "d:1", "d:2")
	require.Equal(t, []uint64{2, 3}, b.others(1))
}

func TestSharedAddressNamesNoHost(t *testing.T) {
	book := NewAddressBook([]catalog.Host{
		{ID: 1, RaftAddr: "a:1"}, {ID: 2, RaftAddr: "b:1"}, {ID: 4, RaftAddr: "b:1"},
	}, func(uint64, string) {})
	for address, want := range map[string]uint64{"a:1": 1, "b:1": 0, "c:1": 0} {
		id, ok := book.OnlyHostAt(address)
		require.Equal(t, want, id, address)
		require.Equal(t, want != 0, ok, address)
	}
}
