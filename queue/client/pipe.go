package client

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// pipeIdle is how long a pipe without requests stays open.
const pipeIdle = 30 * time.Second

// roomBytes is what the kernel takes without a wait, on a connection whose requests are all answered.
const roomBytes = 8 << 10

// errUnsent says that a request did not leave by this pipe.
var errUnsent = errors.New("the stream had ended")

// pipe is one PublishStream to one host. Requests leave in the order of add, and each is answered by a callback. A pipe
// has a reader, a writer and one timer, and ends by itself when it is idle. Safe for concurrent use.
//
// Invariants:
//  1. A request that add has taken gets its callback once, unless withdraw returns true for it.
//  2. A request without a number has not left the process.
//  3. Callbacks run without mu, which is below the locks of the streams.
//
// A batch's first try needs no goroutine, context or timer. On a lean connection, the caller even writes a small
// request itself if all earlier requests are answered. Such a write cannot block.
type pipe struct {
	host *hostPipes
	key  streamKey // zero: all partitions share the pipe
	end  context.CancelCauseFunc

	token tokenNumber // set before the stream starts

	mu       sync.Mutex
	more     sync.Cond // the writer waits for unsent requests or the end
	socket   io.Writer // of a lean connection, or nil
	unsent   []*errand
	waiting  map[uint64]*errand // by number
	written  uint64             // requests that the writer has taken
	answers  uint64
	retired  bool // takes no further request, and ends once it has none
	ended    bool // nothing more is written
	usedAt   time.Time
	askedAt  time.Time // of the first request since the last answer; zero: there is none
	timer    *time.Timer
	timerSet time.Time // when the timer fires; zero: it is off
}

// errand is one request in a pipe.
type errand struct {
	frame  *frame // nil once the writer has it
	number uint64 // counted from 1; 0: not written
	began  time.Time
	due    time.Time // the pipe gives the request up then; zero: the caller does
	done   func(pipeAnswer)
}

type pipeAnswer struct {
	res    *tierqv1.PublishResponse
	err    error
	served time.Duration // by the host; 0: it did not say
	sent   bool          // the request may have been on the wire

	bodiesInLog bool // as the host says with a confirmation
}

func newPipe(host *hostPipes, key streamKey, end context.CancelCauseFunc) *pipe {
	p := &pipe{host: host, key: key, end: end, waiting: map[uint64]*errand{}, usedAt: time.Now()}
	p.more.L = &p.mu
	p.mu.Lock()
	defer p.mu.Unlock()
	p.timerSet, p.timer = p.usedAt.Add(pipeIdle), time.AfterFunc(pipeIdle, p.expire)
	return p
}

// add queues a request, unless the pipe takes none any more.
func (p *pipe) add(e *errand) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.retired {
		return false
	}
	p.unsent, p.usedAt = append(p.unsent, e), e.began
	if p.askedAt.IsZero() {
		p.askedAt = e.began
	}
	if !e.due.IsZero() {
		p.wakeByLocked(e.due)
	}
	if p.socket == nil || p.ended || len(p.unsent) > 1 || p.written > p.answers || len(e.frame.data) > roomBytes {
		p.more.Signal()
		return true
	}
	// The write cannot block, so it is not worth waking the writer. The reader learns of an error too.
	f := p.takeLocked()
	_, _ = p.socket.Write(f.data)
	f.free()
	return true
}

func (p *pipe) connect(socket io.Writer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.socket = socket
}

// state reports whether the pipe takes requests, and whether its host has answered one.
func (p *pipe) state() (usable, proven bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.retired, p.answers > 0
}

// withdraw gives a request up. False means that its callback has run, or is about to.
func (p *pipe) withdraw(e *errand) (withdrawn, sent bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.withdrawLocked(e), e.number != 0
}

func (p *pipe) withdrawLocked(e *errand) bool {
	if i := slices.Index(p.unsent, e); i >= 0 {
		p.unsent = slices.Delete(p.unsent, i, i+1)
	} else if p.waiting[e.number] == e {
		delete(p.waiting, e.number)
	} else {
		return false
	}
	// A repeat must not queue behind what hangs. The requests of other partitions may still get their answers.
	if time.Since(e.began) >= patience || !p.askedAt.IsZero() && time.Since(p.askedAt) >= patience {
		p.retired = true
	}
	p.endIfDoneLocked()
	return true
}

// retire lets the pipe end once its requests are answered.
func (p *pipe) retire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired = true
	p.endIfDoneLocked()
}

func (p *pipe) endIfDoneLocked() {
	if p.retired && len(p.unsent)+len(p.waiting) == 0 {
		p.end(errUnsent)
	}
}

func (p *pipe) wakeByLocked(t time.Time) {
	if p.timerSet.IsZero() || t.Before(p.timerSet) {
		p.timerSet = t
		p.timer.Reset(time.Until(t))
	}
}

func (p *pipe) errandsLocked() []*errand {
	return slices.AppendSeq(slices.Clone(p.unsent), maps.Values(p.waiting))
}

// expire gives up the requests that are overdue, and retires a pipe that is idle.
func (p *pipe) expire() {
	p.mu.Lock()
	now, all := time.Now(), p.errandsLocked()
	var late []*errand
	p.timerSet = time.Time{}
	switch idleAt := p.usedAt.Add(pipeIdle); {
	case p.ended:
	case now.Before(idleAt):
		p.wakeByLocked(idleAt)
	default:
		p.retired = true
	}
	for _, e := range all {
		switch {
		case e.due.IsZero():
		case now.Before(e.due):
			p.wakeByLocked(e.due)
		case p.withdrawLocked(e):
			late = append(late, e)
		}
	}
	p.endIfDoneLocked()
	p.mu.Unlock()
	for _, e := range late {
		e.done(pipeAnswer{err: context.DeadlineExceeded, sent: e.number != 0})
	}
}

// next waits for requests, and returns as many of them as one write should carry; nil at the pipe's end.
func (p *pipe) next() *frame {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.unsent) == 0 && !p.ended {
		p.more.Wait()
	}
	if p.ended {
		return nil
	}
	return p.takeLocked()
}

func (p *pipe) takeLocked() *frame {
	var all *frame
	n := 0
	for _, e := range p.unsent {
		if all == nil {
			all = e.frame
		} else if !all.absorb(e.frame) {
			break
		}
		n++
		p.written++
		e.frame, e.number = nil, p.written
		p.waiting[e.number] = e
	}
	p.unsent = slices.Delete(p.unsent, 0, n)
	return all
}

// stopWriting ends the writer. The reader goes on until it learns why the stream has ended.
func (p *pipe) stopWriting() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
	p.more.Broadcast()
}

type publishBidi = connect.BidiStreamForClient[tierqv1.PublishRequest, tierqv1.PublishStreamResponse]

// read passes answers on until the stream ends.
func (p *pipe) read(bidi *publishBidi) error {
	for first := true; ; first = false {
		m, err := bidi.Receive()
		if errors.Is(err, io.EOF) {
			return errors.New("the host ended the stream")
		} else if err != nil {
			return err
		}
		if first {
			p.host.heard(p, m.Request != 0)
		}
		e, err := p.match(m.Request)
		if err != nil {
			return err
		}
		if e != nil {
			e.done(answerOf(m))
		}
	}
}

// match returns the request that an answer belongs to, or nil if that request was withdrawn.
func (p *pipe) match(number uint64) (*errand, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.answers++; number == 0 {
		number = p.answers
	}
	if max(number, p.answers) > p.written {
		return nil, errors.New("the host answered more than it was asked")
	}
	e := p.waiting[number]
	delete(p.waiting, number)
	p.askedAt = time.Time{}
	p.endIfDoneLocked()
	return e, nil
}

func answerOf(m *tierqv1.PublishStreamResponse) pipeAnswer {
	served := time.Duration(m.GetServedUs()) * time.Microsecond
	if r := m.GetPublished(); r != nil {
		return pipeAnswer{res: r, served: served, sent: true, bodiesInLog: m.GetBodiesInLog()}
	}
	return pipeAnswer{err: m.GetRefused().Err(), served: served, sent: true}
}

// errNoStreams says that the host, or what lies between, has refused the stream itself: unary calls may still pass.
var errNoStreams = errors.New("streams are not offered")

var errStreamCut = errors.New("a proxy has cut the stream at its limit on request bodies")

// finish answers every request that is left with the reason of the end.
func (p *pipe) finish(err error) {
	why, _ := asError(err, p.host.addr, true, true)
	if refusesToken(why) {
		err = withCause(why, openedWith(p.token))
	}
	overQuota := why.Code == code.QuotaExceeded && why.Effect == code.EffectNone
	p.mu.Lock()
	if (noStreams(why) || overQuota) && p.answers == 0 {
		err = errNoStreams
	}
	left, last := p.errandsLocked(), p.written
	p.unsent, p.waiting, p.retired, p.ended = nil, nil, true, true
	p.timer.Stop()
	p.more.Broadcast()
	p.mu.Unlock()
	p.end(nil)
	overLimit := httpStatus(why.Cause) == http.StatusRequestEntityTooLarge
	for _, e := range left {
		a := pipeAnswer{err: err, sent: e.number != 0}
		// A proxy's limit counts the whole stream, so only a unary call tells whether one request is too large. The
		// limit has cut the last request short, but the host may have the earlier ones.
		if overLimit && a.sent && e.number < last {
			a.err = errStreamCut
		} else if overLimit {
			a.err = errNoStreams
		}
		e.done(a)
	}
}
