package peer

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/queue/certs"
)

// pool holds the connections that were dialled for one host. Hosts share no pool, so a connection that leads to the
// wrong host can be closed although another host is rightly called at that address.
type pool struct {
	store       *certs.Store // nil: plain text
	dialTimeout time.Duration
	tune        func(*http.Transport) // optional

	mu     sync.Mutex
	routes map[string]*route // by address

	astray  atomic.Bool   // the last answer came from another host or fleet
	detours atomic.Uint64 // how often that has ended
}

// RoundTrip sends a request by the route to its address.
func (p *pool) RoundTrip(r *http.Request) (*http.Response, error) {
	return p.route(r.URL.Host).transport.RoundTrip(r)
}

func (p *pool) route(address string) *route {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, ok := p.routes[address]
	if !ok {
		r = newRoute(p.store, p.dialTimeout)
		if p.tune != nil {
			p.tune(r.transport)
		}
		if p.routes == nil {
			p.routes = make(map[string]*route)
		}
		p.routes[address] = r
	}
	return r
}

// misled closes the connections to an address at which another host or fleet has answered. A name is resolved only
// when it is dialled, so such a connection would outlive the mistake. The next call gets a new route, because a
// transport may hand out a connection for a moment after that connection was closed.
func (p *pool) misled(address string) {
	p.astray.Store(true)
	p.mu.Lock()
	r := p.routes[address]
	delete(p.routes, address)
	p.mu.Unlock()
	if r != nil {
		r.close()
	}
}

// arrived notes an answer of the right host.
func (p *pool) arrived() {
	if p.astray.CompareAndSwap(true, false) {
		p.detours.Add(1)
	}
}

// close ends the connections, so that the other host notices the end of this one.
func (p *pool) close() {
	p.mu.Lock()
	routes := p.routes
	p.routes = nil
	p.mu.Unlock()
	for _, r := range routes {
		r.close()
	}
}

type poolKey struct {
	bulk   *Bulk // nil for ordinary calls
	hostID uint64
}

func (p *Peers) poolOf(key poolKey, create func() *pool) *pool {
	found, ok := p.pools.Load(key)
	if !ok {
		found, _ = p.pools.LoadOrStore(key, create())
	}
	return found.(*pool)
}

// pool returns the pool for ordinary calls to a host.
func (p *Peers) pool(hostID uint64) *pool {
	return p.poolOf(poolKey{hostID: hostID}, func() *pool { return &pool{store: p.cfg.TLS, dialTimeout: time.Second} })
}

// Detours counts how often a host has answered again at an address that had led to another host or fleet. Other
// connections that were dialled for the host before may still lead there.
func (p *Peers) Detours(hostID uint64) uint64 { return p.pool(hostID).detours.Load() }
