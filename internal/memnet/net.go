// Package memnet is TCP in memory, for tests on a fake clock. Each link has a delay, and can lose packets or be cut in
// one direction. A machine can lose its process or its power.
//
// Addresses are IP addresses or localhost. A connection comes from the dialer's LocalAddr, or else from 127.0.0.1.
package memnet

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
)

const (
	firstEphemeral, ephemeralPorts = 40_000, 25_000
	// redial is how often a dial over a cut link sends its first packet again.
	redial = time.Second
)

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Net is a network. The zero value has no delay and no cuts. Safe for concurrent use once its fields are set.
type Net struct {
	// Window is the number of unread bytes from which a write blocks. With 0 no write blocks: HTTP/2 writes under a
	// mutex, and a wait for a mutex stops the clock of testing/synctest.
	Window int
	// KeepAlive breaks a connection that has been cut for longer than its dialer's keepalive probes allow. Without it,
	// a connection outlasts any cut.
	KeepAlive bool
	// Rand varies each delay between a half and one and a half times its value. SetLoss needs it.
	Rand *rand.Rand

	mu        sync.Mutex // also guards the listeners and pipes
	listeners []*listener
	conns     map[*conn]bool // those that are open
	rules     rules
	ephemeral int // how many ports were handed out
	writes    int
	closed    bool
}

// Listen binds an address. Port 0 picks a free port.
func (n *Net) Listen(address string) (net.Listener, error) {
	at, err := resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if at.Port() == 0 {
		at = n.freePortLocked(at.Addr())
	}
	if n.listenerLocked(at) != nil {
		return nil, opError("listen", at, os.NewSyscallError("bind", syscall.EADDRINUSE))
	}
	l := &listener{net: n, at: at}
	l.changed.L = &n.mu
	n.listeners = append(n.listeners, l)
	return l, nil
}

// Dial connects within one round trip, or fails with ECONNREFUSED after it. It waits while either direction is cut.
// Only the dialer's Timeout, LocalAddr and keepalive settings count.
func (n *Net) Dial(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
	to, err := resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if to.Addr().IsUnspecified() {
		to = netip.AddrPortFrom(loopback, to.Port())
	}
	link := Link{From: loopback, To: to.Addr(), Port: to.Port()}
	if local, ok := d.LocalAddr.(*net.TCPAddr); ok {
		link.From = local.AddrPort().Addr().Unmap()
	}
	if d.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Timeout)
		defer cancel()
	}
	for {
		wait, through := n.roundTrip(link)
		select {
		case <-ctx.Done():
			return nil, opError("dial", to, ctx.Err())
		case <-time.After(wait):
		}
		if through {
			return n.connect(link, silenceLimit(d))
		}
	}
}

func (n *Net) roundTrip(l Link) (wait time.Duration, through bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.closed && n.rules.cutEitherWay(l) {
		return redial, false
	}
	return n.tripLocked(l) + n.tripLocked(l.Reverse()), true
}

func (n *Net) connect(link Link, maxSilence time.Duration) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	to := netip.AddrPortFrom(link.To, link.Port)
	l := n.listenerLocked(to)
	if l == nil {
		return nil, opError("dial", to, os.NewSyscallError("connect", syscall.ECONNREFUSED))
	}
	from, up, down := n.freePortLocked(link.From), newPipe(link, &n.mu), newPipe(link.Reverse(), &n.mu)
	client := &conn{net: n, in: down, out: up, local: from, remote: to, maxSilence: maxSilence}
	server := &conn{net: n, in: up, out: down, local: to, remote: from, maxSilence: maxSilence}
	if n.conns == nil {
		n.conns = map[*conn]bool{}
	}
	n.conns[client], n.conns[server] = true, true
	l.backlog = append(l.backlog, server)
	l.changed.Signal()
	return client, nil
}

// Writes counts the writes to all connections so far.
func (n *Net) Writes() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.writes
}

// Close closes all listeners and connections.
func (n *Net) Close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	for _, l := range slices.Clone(n.listeners) {
		l.closeLocked()
	}
	for c := range n.conns {
		c.closeLocked()
	}
}

// listenerLocked returns the listener that occupies an address, or nil.
func (n *Net) listenerLocked(at netip.AddrPort) *listener {
	for _, l := range n.listeners {
		if l.at == at || l.at.Port() == at.Port() && (l.at.Addr().IsUnspecified() || at.Addr().IsUnspecified()) {
			return l
		}
	}
	return nil
}

func (n *Net) freePortLocked(ip netip.Addr) netip.AddrPort {
	for {
		n.ephemeral++
		at := netip.AddrPortFrom(ip, uint16(firstEphemeral+n.ephemeral%ephemeralPorts))
		if n.listenerLocked(at) == nil {
			return at
		}
	}
}

func resolve(address string) (netip.AddrPort, error) {
	host, service, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return netip.AddrPort{}, &net.AddrError{Err: "invalid port", Addr: service}
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "":
		ip = netip.IPv6Unspecified()
	case host == "localhost":
		ip = loopback
	case err != nil:
		return netip.AddrPort{}, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return netip.AddrPortFrom(ip, uint16(port)), nil
}

func opError(op string, at netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
}
