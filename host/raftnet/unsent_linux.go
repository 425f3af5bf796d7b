package raftnet

import (
	"net"

	"golang.org/x/sys/unix"
)

// unsentBytes bounds what the kernel queues for a connection beyond what is on the wire.
const unsentBytes = 256 << 10

// limitUnsent makes a write wait for the link. By default the kernel queues megabytes, and on a slow link the entries
// of every other shard would wait behind them. Throughput is not limited, and a failure costs only that fairness.
func limitUnsent(c net.Conn) {
	tc, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tc.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytes)
		})
	}
}
