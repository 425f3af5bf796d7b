//go:build !linux

package raftnet

import "net"

// limitUnsent leaves the kernel's queue as it is. On a slow link, a shard's entries may wait longer behind others.
func limitUnsent(net.Conn) {}
