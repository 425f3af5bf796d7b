//go:build !linux

package tcpinfo

import "net"

func retransmits(*net.TCPConn) uint32 { return 0 }
