package peer

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/tierq/tierq/queue/certs"
)

// route is a transport for one address, with the connections that the transport has dialled.
type route struct {
	transport *http.Transport

	mu     sync.Mutex
	conns  []net.Conn // the latest, of which some may have ended
	closed bool
}

// routeConns is how many connections a route remembers. One of them is in use.
const routeConns = 4

// dialFunc makes a connection to an address.
type dialFunc func(ctx context.Context, address string) (net.Conn, error)

// newRoute speaks plain text if store is nil.
func newRoute(store *certs.Store, dial dialFunc) *route {
	r, h2 := &route{}, new(http.Protocols)
	h2.SetHTTP2(store != nil)
	h2.SetUnencryptedHTTP2(store == nil)
	r.transport = &http.Transport{
		Protocols: h2,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			c, err := dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return c, r.adopt(c)
		},
		// A connection to a host that vanished is given up in the time of a few reports.
		HTTP2: &http.HTTP2Config{SendPingTimeout: 2 * time.Second, PingTimeout: time.Second},
	}
	if store != nil {
		r.transport.DialTLSContext = func(ctx context.Context, _, address string) (net.Conn, error) {
			raw, err := dial(ctx, address)
			if err != nil {
				return nil, err
			}
			c, err := store.Handshake(ctx, raw, address, "h2")
			if err != nil {
				return nil, err
			}
			return c, r.adopt(c.NetConn())
		}
	}
	return r
}

// adopt remembers a new connection, or closes it and fails if the route was closed during the dial.
func (r *route) adopt(c net.Conn) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		_ = c.Close()
		return &net.OpError{Op: "dial", Net: "tcp", Addr: c.RemoteAddr(), Err: net.ErrClosed}
	}
	r.conns = append(r.conns, c)
	r.conns = r.conns[max(0, len(r.conns)-routeConns):]
	return nil
}

func (r *route) close() {
	r.transport.CloseIdleConnections()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns { // A connection whose last request has just ended does not count as idle yet.
		_ = c.Close()
	}
	r.conns, r.closed = nil, true
}
