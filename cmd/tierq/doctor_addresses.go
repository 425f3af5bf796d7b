package main

import (
	"fmt"

	"github.com/tierq/tierq/node"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// examineAPIAddresses warns of hosts that no client can be sent to. A lone host sends nobody anywhere.
func (d *doctor) examineAPIAddresses(hosts []*tierqv1.Host) {
	for _, h := range hosts {
		unspecified := h.ApiUnspecified || node.UnspecifiedAddress(h.Api) // An older host passes the address on.
		d.check("addresses", fmt.Sprintf("host %d", h.Id), !unspecified || len(hosts) == 1, resultWarn,
			"its api address is unspecified, so clients are not told it: in its file, move the address to "+
				"listen.api, and set its api to the address that clients reach, or to none")
	}
}

// examineHostAddresses warns of hosts that a host on another machine cannot reach.
func (d *doctor) examineHostAddresses(hosts []*tierqv1.FleetHost) {
	for _, h := range hosts {
		for _, told := range [][2]string{{"raft", h.Raft}, {"peer", h.Peer}} {
			if key, addr := told[0], told[1]; node.UnspecifiedAddress(addr) && len(hosts) > 1 {
				d.check("addresses", fmt.Sprintf("host %d", h.Id), false, resultWarn,
					"its %[1]s address %[2]s is unspecified, so other machines cannot reach it: in its file, move "+
						"the address to listen.%[1]s, and set its %[1]s to the address that the hosts reach", key, addr)
			}
		}
	}
}
