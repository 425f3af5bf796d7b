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
	n.rules.delays.set(l, d)
}

// SetLoss sets the share of packets that a link loses, below 1. TCP sends a lost packet again, so a loss is a delay.
func (n *Net) SetLoss(l Link, share float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rules.losses.set(l, share)
}

// retransmit is the first pause before a lost packet is sent again. Each further loss doubles it.
const retransmit = 200 * time.Millisecond

// tripLocked returns how long the next packet takes.
func (n *Net) tripLocked(l Link) time.Duration { return n.sendLocked(l, func(time.Duration) {}) }

// sendLocked is tripLocked, and tells after which times the packet is sent again.
func (n *Net) sendLocked(l Link, again func(after time.Duration)) time.Duration {
	d := n.rules.delays.get(l)
	if n.Rand == nil {
		return d
	}
	d = d/2 + time.Duration(n.Rand.Int64N(int64(d)+1))
	var waited time.Duration
	share := n.rules.losses.get(l)
	for pause := retransmit; share > 0 && n.Rand.Float64() < share; pause = min(2*pause, time.Minute) {
		waited += pause
		again(waited)
	}
	return d + waited
}

// Cut holds back what is written from now on. Neither end gets an error.
func (n *Net) Cut(l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rules.cuts = append(n.rules.cuts, l)
	n.rulesChangedLocked()
}

// Heal ends the cuts that lie within l, so the zero Link ends all. Data that was held back then arrives, as after a
// retransmission.
func (n *Net) Heal(l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rules.cuts = slices.DeleteFunc(n.rules.cuts, l.covers)
	n.rulesChangedLocked()
}

func (n *Net) rulesChangedLocked() {
	for c := range n.conns {
		c.probeLocked()
		c.in.transmit(n)
	}
}

type rules struct {
	delays settings[time.Duration]
	losses settings[float64]
	cuts   []Link
	off    []netip.Addr // the machines without power
}

// settings holds a value for each link. If two links overlap, the later counts.
type settings[T any] []setting[T]

type setting[T any] struct {
	link  Link
	value T
}

func (s *settings[T]) set(l Link, value T) {
	*s = slices.DeleteFunc(*s, func(old setting[T]) bool { return l.covers(old.link) })
	*s = append(*s, setting[T]{l, value})
}

func (s settings[T]) get(l Link) (zero T) {
	for _, one := range slices.Backward(s) {
		if one.link.covers(l) {
			return one.value
		}
	}
	return zero
}

func (r *rules) cut(l Link) bool {
	return slices.Contains(r.off, l.From) || slices.Contains(r.off, l.To) ||
		slices.ContainsFunc(r.cuts, func(cut Link) bool { return cut.covers(l) })
}

func (r *rules) cutEitherWay(l Link) bool { return r.cut(l) || r.cut(l.Reverse()) }
