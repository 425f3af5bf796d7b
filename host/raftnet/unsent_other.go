//go:build !linux

package raftnet

import "net"

// limitUnsent leaves the kernel's queue as it is.
func limitUnsent(net.Conn) {}
