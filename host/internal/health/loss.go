package health

const (
	// lossWeight is how many packets that pass outweigh a lost one. A link is thus lossy from a loss of about 10 %.
	lossWeight = 10
	// A link is lossy from the level lossyFrom until the level is 0 again. The level ends at mostLoss.
	lossyFrom = 3 * lossWeight
	mostLoss  = 4 * lossWeight
)

// LossMeter finds out whether a link loses packets, from how often TCP retransmits on a connection that carries a small
// packet now and then. A busy CPU delays packets but loses none, so the count must leave out the retransmissions that
// were not needed. A cut link does not count, because TCP doubles its pause each time. The zero value is ready to use.
// Not safe for concurrent use.
type LossMeter struct {
	retransmits uint32
	level       int
	lossy       bool
}

// Take takes the connection's count of retransmissions before each packet. The count may fall.
func (m *LossMeter) Take(retransmits uint32) {
	if retransmits > m.retransmits {
		m.level = min(m.level+lossWeight, mostLoss)
	} else {
		m.level = max(m.level-1, 0)
	}
	m.retransmits, m.lossy = retransmits, m.level >= lossyFrom || m.lossy && m.level > 0
}

// Lossy says whether the link loses many packets.
func (m *LossMeter) Lossy() bool { return m.lossy }

// Unsure says that a packet has just been lost. Further packets should follow quickly, to settle the matter.
func (m *LossMeter) Unsure() bool { return m.level > 0 && !m.lossy }
