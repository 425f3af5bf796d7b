package node

import (
	"crypto/tls"
	"net"

	"golang.org/x/sys/unix"
)

// setUnackedTimeout applies unackedTimeout to a TCP connection. If that fails, the kernel's longer default holds.
func setUnackedTimeout(c net.Conn) {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RXT_CONNDROPTIME, int(unackedTimeout.Seconds()))
		})
	}
}
