//go:build sim && linux && amd64

package machine

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// sockets gives each process the network of its machine. The network's code runs outside any process, as a kernel's
// does: its timers must fire although the process that has set them is frozen or dead.
type sockets struct{ world *World }

func (s sockets) Listen(address string) (net.Listener, error) {
	l, err := s.world.Net.Listen(address)
	if err != nil {
		return nil, err
	}
	return listener{l, Current()}, nil
}

func (s sockets) Dial(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
	m, bound := Current(), *d
	bound.LocalAddr = &net.TCPAddr{IP: m.IP.AsSlice()}
	c, err := s.world.Net.Dial(ctx, &bound, address)
	if err != nil {
		return nil, err
	}
	return m.newConn(c), nil
}

type listener struct {
	net.Listener
	machine *Machine
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.machine.newConn(c), nil
}

func (l listener) Close() error {
	defer simEnter(simEnter(nil))
	return l.Listener.Close()
}

type conn struct {
	net.Conn
	machine *Machine
	remote  netip.AddrPort
}

func (m *Machine) newConn(c net.Conn) *conn {
	return &conn{c, m, c.RemoteAddr().(*net.TCPAddr).AddrPort()}
}

func (c *conn) Read(b []byte) (int, error) {
	defer simEnter(simEnter(nil))
	return c.Conn.Read(b)
}

func (c *conn) Write(b []byte) (int, error) {
	defer simEnter(simEnter(nil))
	n, err := c.Conn.Write(b)
	if w := c.machine.world; err == nil {
		c.machine.Packets++
		if w.trace(b); w.OnPacket != nil {
			w.OnPacket(c.machine, c.remote, b)
		}
	}
	return n, err
}

func (c *conn) Close() error {
	defer simEnter(simEnter(nil))
	return c.Conn.Close()
}

func (c *conn) SetDeadline(t time.Time) error      { return c.Conn.SetDeadline(monotonic(t)) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.Conn.SetReadDeadline(monotonic(t)) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.Conn.SetWriteDeadline(monotonic(t)) }

// monotonic frees a deadline from the wall clock of the caller's machine, as package net does.
func monotonic(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return time.Now().Add(time.Until(t))
}

// tcp is what a connection of memnet offers in place of socket options.
type tcp interface {
	Retransmits() uint32
	SetUserTimeout(time.Duration)
}

func (c *conn) Retransmits() uint32            { return c.Conn.(tcp).Retransmits() }
func (c *conn) SetUserTimeout(d time.Duration) { c.Conn.(tcp).SetUserTimeout(d) }
