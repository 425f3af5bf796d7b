// Package budget shares a number of bytes among tenants, and among the queues of each tenant. It only counts; the
// callers allocate.
package budget

import (
	"cmp"
	"container/list"
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// Key names an account. Queue is the name of a queue, or whatever else tells a tenant's callers apart.
type Key struct{ Tenant, Queue string }

// Pool is a number of bytes that accounts take and return. Safe for concurrent use.
//
// Invariants, as long as nobody calls Force:
//  1. New work fills three quarters of a tenant's share. The last quarter is for work that grows, and for quiet
//     queues: those that hold nothing, or stay within 1/16 of the share.
//  2. A queue holds at most a share. What it holds above three quarters does not count against quiet queues.
//  3. A tenant gets its floor, 1/64 of the pool, whatever the others hold.
//  4. A queue's waiters are served in order. The tenant that holds least goes first, and then its queue that does.
//  5. A queue's waiters occupy at most a share, a tenant's two shares, and all waiters the pool beside the floors.
type Pool struct {
	size, share, floor int

	mu      sync.Mutex
	all     use
	tenants map[string]use // no zero values
	queues  map[Key]int    // no zero values
	lines   map[Key]*line
	joined  uint64 // waiters so far
	served  uint64 // those that got their bytes
}

// use is the sum of several accounts.
type use struct {
	held   int
	excess int // of held, what queues hold above three quarters of a share
	parked int // the memory of their waiters
}

// line holds the waiters of one account. It is never empty.
type line struct {
	waiters list.List
	parked  int
}

func (l *line) first() *waiter { return l.waiters.Front().Value.(*waiter) }

type waiter struct {
	bytes, parked int
	number        uint64
	served        bool
	ready         chan struct{}
}

// NewPool returns a pool of size bytes, of which one tenant may take share.
func NewPool(size, share int) *Pool {
	return &Pool{
		size: size, share: share, floor: size / 64,
		tenants: map[string]use{}, queues: map[Key]int{}, lines: map[Key]*line{},
	}
}

// Share is the most that one account can take.
func (p *Pool) Share() int { return p.share }

func (p *Pool) forNewWork() int { return p.share / 4 * 3 }
func (p *Pool) queueFloor() int { return p.share / 16 }

// TryTake takes bytes for new work if that needs no wait. bytes must not exceed Share.
func (p *Pool) TryTake(key Key, bytes int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lines[key] != nil || !p.admitsLocked(key, bytes, p.rivalsLocked(key)) {
		return false
	}
	p.addLocked(key, bytes)
	return true
}

// Borrow is TryTake for work that belongs in another pool. It takes only room that nobody needs.
func (p *Pool) Borrow(key Key, bytes int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.lines) > 0 || p.tenants[key.Tenant].held+bytes > p.forNewWork() || p.all.held+bytes > p.size {
		return false
	}
	p.addLocked(key, bytes)
	return true
}

// Patience says how long Take waits.
type Patience struct {
	// Stall ends the wait if no waiter of the pool is served for so long, and Total ends it in any case.
	Stall, Total time.Duration
}

// Take waits for bytes, and reports whether it got them. parked is the memory that the caller occupies meanwhile. The
// caller must hold nothing of the pool, or waiters could wait for each other.
func (p *Pool) Take(ctx context.Context, key Key, bytes, parked int, patience Patience) bool {
	w := &waiter{bytes: bytes, parked: parked, ready: make(chan struct{})}
	place, seen := p.join(key, w)
	if place == nil {
		return false
	}
	for end := time.Now().Add(patience.Total); ; {
		select {
		case <-w.ready:
			return true
		case <-ctx.Done():
		case <-time.After(min(patience.Stall, time.Until(end))):
		}
		p.mu.Lock()
		goesOn := !w.served && p.served != seen && ctx.Err() == nil && time.Now().Before(end)
		if seen = p.served; !goesOn && !w.served {
			p.leaveLocked(key, place)
			p.serveLocked()
		}
		served := w.served
		p.mu.Unlock()
		if !goesOn {
			return served
		}
	}
}

// Grow takes more bytes for work that has begun, ahead of any waiter, if they are free.
func (p *Pool) Grow(key Key, bytes int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tenants[key.Tenant].held+bytes > p.share || !p.poolAdmitsLocked(key, bytes, false) {
		return false
	}
	p.addLocked(key, bytes)
	return true
}

// Force counts memory that is in use already, even beyond the limits.
func (p *Pool) Force(key Key, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addLocked(key, bytes)
}

// Return gives bytes back.
func (p *Pool) Return(key Key, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addLocked(key, -bytes)
	p.serveLocked()
}

// Free returns about how many bytes the limits leave an account for new work. It ignores waiters.
func (p *Pool) Free(key Key) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.tenants[key.Tenant].held
	inShare := max(p.forNewWork()-held, p.queueFloor()-p.queues[key])
	return max(min(inShare, max(p.size-p.all.held+p.all.excess, p.floor-held)), 0)
}

// IsShort reports whether an account holds more than its floors, while its tenant has less than 1/16 of a share left.
func (p *Pool) IsShort(key Key) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	held, wanted := p.tenants[key.Tenant].held, p.queueFloor()
	return held > p.floor && (held+wanted > p.forNewWork() || p.all.held+wanted > p.size) &&
		p.queues[key] > min(wanted, held/16)
}

// Usage returns the bytes of each tenant that holds any.
func (p *Pool) Usage() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	usage := make(map[string]int, len(p.tenants))
	for name, u := range p.tenants {
		if u.held != 0 {
			usage[name] = u.held
		}
	}
	return usage
}

// rivals says whether bytes are being saved up for a waiter that goes first: one of the same tenant, or of another.
type rivals struct{ inTenant, inPool bool }

func (p *Pool) admitsLocked(key Key, bytes int, r rivals) bool {
	return p.shareAdmitsLocked(key, bytes, r.inTenant) && p.poolAdmitsLocked(key, bytes, r.inPool)
}

func (p *Pool) isQuietLocked(key Key, bytes int) bool {
	held := p.queues[key]
	return held == 0 || held+bytes <= p.queueFloor()
}

func (p *Pool) shareAdmitsLocked(key Key, bytes int, outranked bool) bool {
	if outranked && p.queues[key]+bytes > p.queueFloor() {
		return false
	}
	t := p.tenants[key.Tenant]
	return t.held+bytes <= p.forNewWork() || p.isQuietLocked(key, bytes) && t.held-t.excess+bytes <= p.share
}

func (p *Pool) poolAdmitsLocked(key Key, bytes int, outranked bool) bool {
	used := p.all.held
	if p.isQuietLocked(key, bytes) {
		used -= p.all.excess
	}
	return p.tenants[key.Tenant].held+bytes <= p.floor || !outranked && used+bytes <= p.size
}

// rivalsLocked looks for waiters that hold no more than an account does. Another tenant's waiter counts only if it
// waits for the pool, and not for its own share.
func (p *Pool) rivalsLocked(key Key) (r rivals) {
	for other, l := range p.lines {
		if other.Tenant == key.Tenant {
			r.inTenant = r.inTenant || p.queues[other] <= p.queues[key]
		} else if p.tenants[other.Tenant].held <= p.tenants[key.Tenant].held {
			r.inPool = r.inPool || p.shareAdmitsLocked(other, l.first().bytes, false)
		}
	}
	return r
}

func (p *Pool) addLocked(key Key, bytes int) {
	was := p.queues[key]
	if is := was + bytes; is != 0 {
		p.queues[key] = is
	} else {
		delete(p.queues, key)
	}
	excess := max(was+bytes-p.forNewWork(), 0) - max(was-p.forNewWork(), 0)
	p.countLocked(key.Tenant, use{held: bytes, excess: excess})
}

func (p *Pool) countLocked(tenant string, change use) {
	plus := func(u use) use { return use{u.held + change.held, u.excess + change.excess, u.parked + change.parked} }
	p.all = plus(p.all)
	if u := plus(p.tenants[tenant]); u != (use{}) {
		p.tenants[tenant] = u
	} else {
		delete(p.tenants, tenant)
	}
}

// join puts w at the end of its account's line. place is nil if the line is full.
func (p *Pool) join(key Key, w *waiter) (place *list.Element, served uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l, most, all := p.lines[key], p.share, p.size
	if l == nil { // A queue's first waiter has room beside those of the tenant's other queues.
		l, most, all = new(line), 2*p.share, p.size+p.share
	}
	parked := p.tenants[key.Tenant].parked + w.parked
	if l.parked+w.parked > p.share || parked > most || parked > p.floor && p.all.parked+w.parked > all {
		return nil, 0
	}
	p.lines[key] = l
	l.parked += w.parked
	p.countLocked(key.Tenant, use{parked: w.parked})
	p.joined++
	w.number = p.joined
	place = l.waiters.PushBack(w)
	p.serveLocked()
	return place, p.served
}

func (p *Pool) leaveLocked(key Key, place *list.Element) {
	l := p.lines[key]
	w := l.waiters.Remove(place).(*waiter)
	l.parked -= w.parked
	p.countLocked(key.Tenant, use{parked: -w.parked})
	if l.waiters.Len() == 0 {
		delete(p.lines, key)
	}
}

func (p *Pool) serveLocked() {
	for len(p.lines) > 0 && p.serveOneLocked() {
	}
}

func (p *Pool) serveOneLocked() bool {
	byRank := func(a, b Key) int {
		return cmp.Or(cmp.Compare(p.tenants[a.Tenant].held, p.tenants[b.Tenant].held), cmp.Compare(a.Tenant, b.Tenant),
			cmp.Compare(p.queues[a], p.queues[b]), cmp.Compare(p.lines[a].first().number, p.lines[b].first().number))
	}
	var r rivals
	tenant, waitsForPool := "", false
	for _, key := range slices.SortedFunc(maps.Keys(p.lines), byRank) {
		if key.Tenant != tenant {
			tenant, r = key.Tenant, rivals{inPool: waitsForPool}
		}
		w := p.lines[key].first()
		if p.admitsLocked(key, w.bytes, r) {
			p.leaveLocked(key, p.lines[key].waiters.Front())
			p.addLocked(key, w.bytes)
			p.served++
			w.served = true
			close(w.ready)
			return true
		}
		waitsForPool = waitsForPool || p.shareAdmitsLocked(key, w.bytes, r.inTenant)
		r.inTenant = true
	}
	return false
}
