package tcpinfo

import (
	"net"

	"golang.org/x/sys/unix"
)

func retransmits(c *net.TCPConn) (n uint32) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			// A busy receiver acknowledges late, and then reports the duplicate.
			n = info.Total_retrans - min(info.Dsack_dups, info.Total_retrans)
		}
	})
	return n
}
