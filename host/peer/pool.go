package peer

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/queue/certs"
)

// pool holds the connections that were dialled for one host. Hosts share no pool, so a connection that leads to the
// wrong host can be closed although another host is rightly called at that address.
type pool struct {
	transport *http.Transport
	dialled   dialled

	astray  atomic.Bool   // the last answer came from another host or fleet
	detours atomic.Uint64 // how often that has ended
}

// newPool speaks plain text if store is nil.
func newPool(store *certs.Store, dialTimeout time.Duration) *pool {
	p, h2 := &pool{}, new(http.Protocols)
	h2.SetHTTP2(store != nil)
	h2.SetUnencryptedHTTP2(store == nil)
	p.transport = &http.Transport{
		Protocols: h2,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			p.dialled.add(address, c)
			return c, nil
		},
		// A connection to a host that vanished is given up in the time of a few reports.
		HTTP2: &http.HTTP2Config{SendPingTimeout: 2 * time.Second, PingTimeout: time.Second},
	}
	if store != nil {
		p.transport.DialTLSContext = func(ctx context.Context, _, address string) (net.Conn, error) {
			c, err := store.Dial(ctx, &net.Dialer{Timeout: dialTimeout}, address, "h2")
			if err != nil {
				return nil, err
			}
			p.dialled.add(address, c.NetConn())
			return c, nil
		}
	}
	return p
}

// misled closes the connections to an address at which another host or fleet has answered. A name is resolved only
// when it is dialled, so such a connection would outlive the mistake.
func (p *pool) misled(address string) {
	p.astray.Store(true)
	p.dialled.drop(address)
}

// arrived notes an answer of the right host.
func (p *pool) arrived() {
	if p.astray.CompareAndSwap(true, false) {
		p.detours.Add(1)
	}
}

func (p *pool) close() {
	p.transport.CloseIdleConnections()
	p.dialled.close() // A connection whose last request has just ended does not count as idle yet.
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
	return p.poolOf(poolKey{hostID: hostID}, func() *pool { return newPool(p.cfg.TLS, time.Second) })
}

// Detours counts how often a host has answered again at an address that had led to another host or fleet. Other
// connections that were dialled for the host before may still lead there.
func (p *Peers) Detours(hostID uint64) uint64 { return p.pool(hostID).detours.Load() }
