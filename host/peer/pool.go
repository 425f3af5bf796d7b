package peer

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue/certs"
)

// pool holds the connections that were dialled for one host. Hosts share no pool, so a connection that leads to the
// wrong host can be closed although another host is rightly called at that address.
type pool struct {
	store       *certs.Store // nil: plain text
	dialTimeout time.Duration
	tune        func(*http.Transport) // optional
	// relay, if not nil, returns the third host that carries the calls now, or 0, and how to dial through that host.
	relay func() (via uint64, dial dialFunc)

	mu     sync.Mutex
	routes map[routeKey]*route

	// handshake is the last failed TLS handshake, or nil if a call has been answered since.
	handshake atomic.Pointer[failedHandshake]

	astray  atomic.Bool   // the last answer came from another host or fleet
	detours atomic.Uint64 // how often that has ended
}

type routeKey struct {
	address string
	via     uint64 // 0: direct
}

// RoundTrip sends a request by the route to its address.
func (p *pool) RoundTrip(r *http.Request) (*http.Response, error) {
	return p.route(r.URL.Host).transport.RoundTrip(r)
}

func (p *pool) route(address string) *route {
	key, dial := routeKey{address: address}, dialFunc(nil)
	if p.relay != nil {
		key.via, dial = p.relay()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	r, ok := p.routes[key]
	if !ok {
		if key.via == 0 {
			dial = p.dial
		}
		r = newRoute(p.store, dial)
		if p.tune != nil {
			p.tune(r.transport)
		}
		if p.routes == nil {
			p.routes = make(map[routeKey]*route)
		}
		p.routes[key] = r
	}
	return r
}

func (p *pool) dial(ctx context.Context, address string) (net.Conn, error) {
	return network.DialWith(ctx, &net.Dialer{Timeout: p.dialTimeout}, address)
}

// misled closes the connections to an address at which another host or fleet has answered. A name is resolved only
// when it is dialled, so such a connection would outlive the mistake. The next call gets a new route, because a
// transport may hand out a connection for a moment after that connection was closed.
func (p *pool) misled(address string) {
	p.astray.Store(true)
	p.closeRoutes(func(key routeKey) bool { return key.address == address })
}

func (p *pool) closeRoutes(which func(routeKey) bool) {
	var routes []*route
	p.mu.Lock()
	for key, r := range p.routes {
		if which(key) {
			routes = append(routes, r)
			delete(p.routes, key)
		}
	}
	p.mu.Unlock()
	for _, r := range routes {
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
func (p *pool) close() { p.closeRoutes(func(routeKey) bool { return true }) }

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
	return p.poolOf(poolKey{hostID: hostID}, func() *pool {
		return &pool{store: p.cfg.TLS, dialTimeout: time.Second, relay: p.relayTo(hostID)}
	})
}

// Detours counts how often a host has answered again at an address that had led to another host or fleet. Other
// connections that were dialled for the host before may still lead there.
func (p *Peers) Detours(hostID uint64) uint64 { return p.pool(hostID).detours.Load() }
