package fleetview

import (
	"maps"
	"slices"
	"sync"

	"github.com/tierq/tierq/host/catalog"
)

// AddressBook knows the addresses of the hosts, from the catalog and from this host's list. The catalog is stale after
// the whole fleet has moved, and the list after one host has. The catalog's address is used first. Safe for concurrent
// use.
type AddressBook struct {
	onRaftAddress func(hostID uint64, address string)

	mu     sync.Mutex
	listed map[uint64]catalog.Host
	known  map[uint64]catalog.Host // from the catalog
	byList map[uint64]bool         // the host is looked for at the list's addresses
}

// NewAddressBook returns a book of the listed hosts. onRaftAddress is told each Raft address that comes into use.
func NewAddressBook(listed []catalog.Host, onRaftAddress func(hostID uint64, address string)) *AddressBook {
	b := &AddressBook{
		onRaftAddress: onRaftAddress,
		listed:        make(map[uint64]catalog.Host),
		known:         make(map[uint64]catalog.Host),
		byList:        make(map[uint64]bool),
	}
	for _, h := range listed {
		b.listed[h.ID] = h
		onRaftAddress(h.ID, h.RaftAddr)
	}
	return b
}

// update takes the hosts of a view, and forgets removed hosts. A changed host is looked for at its new addresses.
func (b *AddressBook) update(v *catalog.View) {
	b.mu.Lock()
	defer b.mu.Unlock()
	removed := func(id uint64, _ catalog.Host) bool { return v.RemovedHost(id) }
	maps.DeleteFunc(b.known, removed)
	maps.DeleteFunc(b.listed, removed)
	for _, h := range v.Hosts() {
		if b.known[h.ID] == h {
			continue
		}
		b.known[h.ID] = h
		delete(b.byList, h.ID)
		b.announceLocked(h.ID)
	}
}

func (b *AddressBook) announceLocked(hostID uint64) {
	if raft, _, ok := b.addressesLocked(hostID); ok {
		b.onRaftAddress(hostID, raft)
	}
}

func (b *AddressBook) addressesLocked(hostID uint64) (raft, peer string, ok bool) {
	known, isKnown := b.known[hostID]
	listed, isListed := b.listed[hostID]
	switch {
	case isKnown && !(isListed && b.byList[hostID]):
		return known.RaftAddr, known.PeerAddr, true
	case isListed:
		return listed.RaftAddr, listed.PeerAddr, true
	}
	return "", "", false
}

// HostAt returns a host with a Raft address.
func (b *AddressBook) HostAt(address string) (hostID uint64, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id := range b.listed {
		if raft, _, ok := b.addressesLocked(id); ok && raft == address {
			return id, true
		}
	}
	for id, h := range b.known {
		if h.RaftAddr == address {
			return id, true
		}
	}
	return 0, false
}

// OnlyHostAt returns the host that is looked for at a Raft address. ok is false if there is none, or more than one, as
// while a new host has the address of the host that it replaces.
func (b *AddressBook) OnlyHostAt(address string) (hostID uint64, ok bool) {
	for _, id := range b.others(0) {
		if raft, _, _ := b.Addresses(id); raft != address {
			continue
		}
		if hostID != 0 {
			return 0, false
		}
		hostID = id
	}
	return hostID, hostID != 0
}

// Addresses returns where a host is looked for.
func (b *AddressBook) Addresses(hostID uint64) (raft, peer string, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.addressesLocked(hostID)
}

// PeerAddress returns the address of a host's peer API.
func (b *AddressBook) PeerAddress(hostID uint64) (string, bool) {
	_, peer, ok := b.Addresses(hostID)
	return peer, ok
}

// flip changes to a host's other addresses, if the catalog and the list differ.
func (b *AddressBook) flip(hostID uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	known, isKnown := b.known[hostID]
	listed, isListed := b.listed[hostID]
	if isKnown && isListed && (known.RaftAddr != listed.RaftAddr || known.PeerAddr != listed.PeerAddr) {
		b.byList[hostID] = !b.byList[hostID]
		b.announceLocked(hostID)
	}
}

// others returns the ids of all hosts but one, in order.
func (b *AddressBook) others(but uint64) []uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := make(map[uint64]bool)
	for id := range b.listed {
		all[id] = true
	}
	for id := range b.known {
		all[id] = true
	}
	delete(all, but)
	return slices.Sorted(maps.Keys(all))
}
