package memnet

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"time"
)

// Kill closes the listeners and connections of a machine, as its kernel does when a process ends.
func (n *Net) Kill(ip netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.killLocked(ip)
}

func (n *Net) killLocked(ip netip.Addr) {
	for _, l := range slices.Clone(n.listeners) {
		if l.at.Addr() == ip {
			l.closeLocked()
		}
	}
	for c := range n.conns {
		if c.local.Addr() == ip {
			c.closeLocked()
		}
	}
}

// PowerOff makes a machine forget its listeners and connections without a word to the other ends. The machine answers
// nothing until PowerOn.
func (n *Net) PowerOff(ip netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rules.off = append(n.rules.off, ip)
	for c := range n.conns {
		if c.remote.Addr() == ip && c.in.endsAt.IsZero() {
			c.in.vanished = true
		}
	}
	n.killLocked(ip)
	n.rulesChangedLocked()
}

// PowerOn lets a machine answer again. It resets each of its former connections at the other end's next write.
func (n *Net) PowerOn(ip netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rules.off = slices.DeleteFunc(n.rules.off, func(off netip.Addr) bool { return off == ip })
	n.rulesChangedLocked()
}

// silenceLimit returns the time after which the keepalive probes of a dialer give up, with the defaults of Go.
func silenceLimit(d *net.Dialer) time.Duration {
	const pause, probes = 15 * time.Second, 9
	k := d.KeepAliveConfig
	if !k.Enable {
		k = net.KeepAliveConfig{Idle: max(d.KeepAlive, 0)}
	}
	return cmp.Or(k.Idle, pause) + cmp.Or(k.Interval, pause)*time.Duration(cmp.Or(k.Count, probes))
}

// probeLocked begins or ends the silence that keepalive measures. A connection that has broken stays so.
func (c *conn) probeLocked() {
	switch {
	case reached(c.breaksAt, time.Now()):
		c.in.vanished = true
	case c.net.KeepAlive && (c.in.vanished || c.net.rules.cutEitherWay(c.out.link)):
		c.breakLocked(c.maxSilence)
	case !c.in.vanished:
		c.breaksAt = c.timesOutAt
	}
}

// breakLocked lets the connection fail after d, or earlier.
func (c *conn) breakLocked(d time.Duration) {
	if at := time.Now().Add(d); !reached(c.breaksAt, at) {
		c.breaksAt = at
		c.in.changed.Broadcast()
		c.out.changed.Broadcast()
	}
}
