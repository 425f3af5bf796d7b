// Package budget shares a number of bytes among tenants. It only counts; the callers allocate.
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

// Pool is a number of bytes that tenants take and return. Safe for concurrent use.
//
// Invariants, as long as nobody calls Force:
//  1. A tenant holds at most a share, which is a quarter of the pool.
//  2. A tenant gets its floor, 1/64 of the pool, whatever the others hold. Only floors overdraw the pool.
//  3. A tenant's waiters are served in order. Among tenants, the one that holds least goes first.
//  4. The waiters of a tenant occupy at most a share, and all waiters at most the pool's size beside the floors.
type Pool struct {
	size, share, floor int

	mu       sync.Mutex
	used     int
	parked   int
	accounts map[string]int // no zero values
	lines    map[string]*line
}

// line holds the waiters of one tenant. It is never empty.
type line struct {
	waiters list.List
	parked  int
}

type waiter struct {
	bytes, parked int
	served        bool
	ready         chan struct{}
}

// NewPool returns a pool of size bytes.
func NewPool(size int) *Pool {
	return &Pool{size: size, share: size / 4, floor: size / 64, accounts: map[string]int{}, lines: map[string]*line{}}
}

// Share is the most that one tenant can take.
func (p *Pool) Share() int { return p.share }

// TryTake takes bytes for new work if that needs no wait. bytes must not exceed Share.
func (p *Pool) TryTake(tenant string, bytes int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lines[tenant] != nil || !p.shareAdmitsLocked(tenant, bytes) ||
		!p.poolAdmitsLocked(tenant, bytes, p.outrankedLocked(tenant)) {
		return false
	}
	p.addLocked(tenant, bytes)
	return true
}

// Take waits up to patience for bytes, and reports whether it got them. parked is the memory that the caller occupies
// meanwhile. The caller must hold nothing of the pool, or waiters could wait for each other.
func (p *Pool) Take(ctx context.Context, tenant string, bytes, parked int, patience time.Duration) bool {
	w := &waiter{bytes: bytes, parked: parked, ready: make(chan struct{})}
	place := p.join(tenant, w)
	if place == nil {
		return false
	}
	select {
	case <-w.ready:
		return true
	case <-ctx.Done():
	case <-time.After(patience):
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !w.served {
		p.leaveLocked(tenant, place)
		p.serveLocked()
	}
	return w.served
}

// Grow takes more bytes for work that has begun, ahead of any waiter, if they are free.
func (p *Pool) Grow(tenant string, bytes int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.accounts[tenant]+bytes > p.share || !p.poolAdmitsLocked(tenant, bytes, false) {
		return false
	}
	p.addLocked(tenant, bytes)
	return true
}

// Force counts memory that is in use already, even beyond the limits.
func (p *Pool) Force(tenant string, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addLocked(tenant, bytes)
}

// Return gives bytes back.
func (p *Pool) Return(tenant string, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addLocked(tenant, -bytes)
	p.serveLocked()
}

// Fits reports whether the limits leave the tenant bytes for new work. It ignores waiters.
func (p *Pool) Fits(tenant string, bytes int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.shareAdmitsLocked(tenant, bytes) && p.poolAdmitsLocked(tenant, bytes, false)
}

// WithinFloor reports whether the tenant holds no more than it gets whatever the others do.
func (p *Pool) WithinFloor(tenant string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.accounts[tenant] <= p.floor
}

// Usage returns the bytes of each tenant that holds any.
func (p *Pool) Usage() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.accounts)
}

// shareAdmitsLocked keeps the last quarter of a share for Grow, so that work that has begun can end.
func (p *Pool) shareAdmitsLocked(tenant string, bytes int) bool {
	held := p.accounts[tenant]
	return held == 0 || held+bytes <= p.share/4*3
}

func (p *Pool) poolAdmitsLocked(tenant string, bytes int, outranked bool) bool {
	return p.accounts[tenant]+bytes <= p.floor || !outranked && p.used+bytes <= p.size
}

// outrankedLocked reports whether a tenant that holds no more than this one waits for the pool, not for its own share.
func (p *Pool) outrankedLocked(tenant string) bool {
	for other, l := range p.lines {
		next := l.waiters.Front().Value.(*waiter)
		if p.accounts[other] <= p.accounts[tenant] && p.shareAdmitsLocked(other, next.bytes) {
			return true
		}
	}
	return false
}

func (p *Pool) addLocked(tenant string, bytes int) {
	p.used += bytes
	if held := p.accounts[tenant] + bytes; held != 0 {
		p.accounts[tenant] = held
	} else {
		delete(p.accounts, tenant)
	}
}

// join puts w at the end of its tenant's line. It returns nil if the line is full.
func (p *Pool) join(tenant string, w *waiter) *list.Element {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := cmp.Or(p.lines[tenant], new(line))
	if parked := l.parked + w.parked; parked > p.share || parked > p.floor && p.parked+w.parked > p.size {
		return nil
	}
	p.lines[tenant] = l
	l.parked += w.parked
	p.parked += w.parked
	place := l.waiters.PushBack(w)
	p.serveLocked()
	return place
}

func (p *Pool) leaveLocked(tenant string, place *list.Element) {
	l := p.lines[tenant]
	w := l.waiters.Remove(place).(*waiter)
	l.parked -= w.parked
	p.parked -= w.parked
	if l.waiters.Len() == 0 {
		delete(p.lines, tenant)
	}
}

func (p *Pool) serveLocked() {
	for len(p.lines) > 0 && p.serveOneLocked() {
	}
}

func (p *Pool) serveOneLocked() bool {
	byUse := func(a, b string) int { return cmp.Compare(p.accounts[a], p.accounts[b]) }
	outranked := false
	for _, tenant := range slices.SortedFunc(maps.Keys(p.lines), byUse) {
		place := p.lines[tenant].waiters.Front()
		w := place.Value.(*waiter)
		if !p.shareAdmitsLocked(tenant, w.bytes) {
			continue
		}
		if !p.poolAdmitsLocked(tenant, w.bytes, outranked) {
			outranked = true
			continue
		}
		p.leaveLocked(tenant, place)
		p.addLocked(tenant, w.bytes)
		w.served = true
		close(w.ready)
		return true
	}
	return false
}
