package fleet

import (
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/address"
)

// addressing is what follows from the hosts' addresses in one view of the catalog.
type addressing struct {
	view    *catalog.View
	unnamed bool
}

// Unnamed reports whether this host has other full hosts beside it, and one of them all has no address that a client
// may be told. A redirect could then name no address, so consumers are forwarded.
func (m *Member) Unnamed() bool {
	v := m.View()
	if known := m.addressing.Load(); known != nil && known.view == v {
		return known.unnamed
	}
	full, unnamed := 0, false
	for _, h := range v.Hosts() {
		if h.Role == catalog.HostFull {
			full++
			unnamed = unnamed || address.Told(h.ClientAddr) == ""
		}
	}
	unnamed = unnamed && full > 1
	m.addressing.Store(&addressing{v, unnamed})
	return unnamed
}
