package memnet

import (
	"net/netip"
	"slices"
	"time"
)

// Link is the traffic in one direction between two machines. A zero field matches everything.
type Link struct {
	From, To netip.Addr
	// Port is the listener's port of a connection, on whichever of the two machines it is.
	Port uint16
}

// Reverse returns the other direction.
func (l Link) Reverse() Link { return Link{From: l.To, To: l.From, Port: l.Port} }

func (l Link) covers(other Link) bool {
	return (!l.From.IsValid() || l.From == other.From) && (!l.To.IsValid() || l.To == other.To) &&
		(l.Port == 0 || l.Port == other.Port)
}

// SetDelay sets the one-way delay of what is written from now on. If two links overlap, the later call counts.
func (n *Net) SetDelay(l Link, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rules.delays = slices.DeleteFunc(n.rules.delays, func(old delay) bool { return l.covers(old.link) })
	n.rules.delays = append(n.rules.delays, delay{l, d})
}

// Cut holds back what is written from now on. Neither end gets an error.
func (n *Net) Cut(l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rules.cuts = append(n.rules.cuts, l)
}

// Heal ends the cuts that lie within l, so the zero Link ends all. Data that was held back then arrives, as after a
// retransmission.
func (n *Net) Heal(l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rules.cuts = slices.DeleteFunc(n.rules.cuts, l.covers)
	for c := range n.conns {
		c.in.transmit(&n.rules)
	}
}

type rules struct {
	delays []delay
	cuts   []Link
}

type delay struct {
	link Link
	by   time.Duration
}

func (r *rules) delay(l Link) time.Duration {
	for _, d := range slices.Backward(r.delays) {
		if d.link.covers(l) {
			return d.by
		}
	}
	return 0
}

func (r *rules) cut(l Link) bool {
	return slices.ContainsFunc(r.cuts, func(cut Link) bool { return cut.covers(l) })
}
