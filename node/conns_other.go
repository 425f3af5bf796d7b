//go:build !linux

package node

import "net"

// setUnackedTimeout has no counterpart here: pings and keep-alive find a client that vanished.
func setUnackedTimeout(net.Conn) {}
