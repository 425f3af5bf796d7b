package transport

import (
	"net"
	"sync"
	"time"

	"github.com/tierq/tierq/host/internal/tcpinfo"
)

// lossLook is the least time between two reads of a socket's counters.
const lossLook = 20 * time.Millisecond

// lossWatch notices the lost packets of a connection to a witness. The zero value is ready to use. Safe for concurrent
// use.
type lossWatch struct {
	mu          sync.Mutex
	socket      net.Conn
	retransmits uint32
	looked      time.Time
}

// dialled takes the connection's new socket.
func (w *lossWatch) dialled(socket net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.socket, w.retransmits = socket, 0
}

// lost reports whether a packet was lost since the last look. A look that follows a pause of more than maxAge reports
// none, because the loss may be old.
func (w *lossWatch) lost(now time.Time, maxAge time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	age := now.Sub(w.looked)
	if age < lossLook {
		return false
	}
	was := w.retransmits
	w.retransmits, w.looked = tcpinfo.Retransmits(w.socket), now
	return w.retransmits > was && age <= maxAge
}

// lookForLoss tells the tracker if the connection has just lost a packet. Only a connection to a witness calls it.
func (c *witnessConn) lookForLoss() {
	if c.loss.lost(time.Now(), c.t.Silence) {
		c.t.tracker.NoteLossToWitness()
	}
}
