// Package tcpinfo reads the kernel's counters of a TCP connection.
package tcpinfo

import "net"

// Retransmits returns how many lost segments a connection has sent again. It falls when a segment turns out to have
// arrived. It is 0 for a nil or closed connection, and on systems other than Linux.
func Retransmits(c net.Conn) uint32 {
	switch c := c.(type) {
	case *net.TCPConn:
		return retransmits(c)
	case interface{ Retransmits() uint32 }: // a simulated connection
		return c.Retransmits()
	}
	return 0
}
