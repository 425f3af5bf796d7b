package memnet

import (
	"sync"
	"time"
)

// pipe is one direction of a connection. All methods need the network's mutex.
type pipe struct {
	link Link

	held     [][]byte  // written, and waiting for the end of a cut
	segments []segment // on their way, or not read yet
	unread   int       // the bytes of both
	endsAt   time.Time // when the writer's close arrives; zero if it is not on its way

	resends []time.Time // when lost packets have been sent again, or will be

	readerClosed, writerClosed bool
	vanished                   bool // the writer's machine has lost power, and the connection with it

	changed sync.Cond // readers and blocked writers wait for it
	timer   *time.Timer
	timerAt time.Time // zero if the timer does not run
}

type segment struct {
	data    []byte
	arrives time.Time
}

func newPipe(link Link, mu *sync.Mutex) *pipe { return &pipe{link: link, changed: sync.Cond{L: mu}} }

// transmit sends the held data and the writer's close, unless the link is cut.
func (p *pipe) transmit(n *Net) {
	ends := p.writerClosed && p.endsAt.IsZero()
	if len(p.held) == 0 && !ends || p.vanished || n.rules.cut(p.link) {
		return
	}
	now := time.Now()
	arrives := now.Add(n.sendLocked(p.link, func(after time.Duration) { p.resends = append(p.resends, now.Add(after)) }))
	for _, data := range p.held {
		p.segments = append(p.segments, segment{data, arrives})
	}
	p.held = nil
	if ends {
		p.endsAt = arrives
	}
	p.wakeAt(arrives)
}

// take moves data that has arrived into to, in the order of the writes.
func (p *pipe) take(to []byte, now time.Time) (n int) {
	for n < len(to) && len(p.segments) > 0 && reached(p.segments[0].arrives, now) {
		first := &p.segments[0]
		copied := copy(to[n:], first.data)
		n += copied
		if first.data = first.data[copied:]; len(first.data) == 0 {
			*first, p.segments = segment{}, p.segments[1:]
		}
	}
	p.unread -= n
	return n
}

// nextArrival is zero if nothing is on its way.
func (p *pipe) nextArrival() time.Time {
	if len(p.segments) > 0 {
		return p.segments[0].arrives
	}
	return p.endsAt
}

// wakeAt wakes the waiters at t or earlier. It ignores the zero time.
func (p *pipe) wakeAt(t time.Time) {
	if t.IsZero() || reached(p.timerAt, t) {
		return
	}
	p.timerAt = t
	if p.timer != nil {
		p.timer.Reset(time.Until(t))
		return
	}
	p.timer = time.AfterFunc(time.Until(t), func() {
		p.changed.L.Lock()
		defer p.changed.L.Unlock()
		p.timerAt = time.Time{}
		p.changed.Broadcast()
	})
}
