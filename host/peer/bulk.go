package peer

import (
	"context"
	"net"
	"net/http"
	"time"
)

// Bulk makes calls over connections of their own, so that no report waits behind a large reply. Peers.Close ends the
// connections.
type Bulk struct {
	p         *Peers
	transport *http.Transport
}

// NewBulk returns a Bulk, which makes no connection before its first call.
func (p *Peers) NewBulk() *Bulk {
	b := &Bulk{p: p}
	b.transport = &http.Transport{
		Protocols: p.transport.Protocols, DialContext: b.dial, DialTLSContext: b.dial, DisableCompression: true,
		MaxConnsPerHost: 1, IdleConnTimeout: 10 * time.Second,
		// A ping's answer may wait behind much data on a slow link.
		HTTP2: &http.HTTP2Config{SendPingTimeout: 5 * time.Second, PingTimeout: 10 * time.Second},
	}
	return b
}

func (b *Bulk) dial(ctx context.Context, network, address string) (net.Conn, error) {
	d, name := &net.Dialer{Timeout: 5 * time.Second}, "bulk "+address
	if b.p.cfg.TLS == nil {
		c, err := d.DialContext(ctx, network, address)
		if err == nil {
			b.p.dialled.add(name, c)
		}
		return c, err
	}
	c, err := b.p.cfg.TLS.Dial(ctx, d, address, "h2")
	if err != nil {
		return nil, err
	}
	b.p.dialled.add(name, c.NetConn())
	return c, nil
}

// Client is Peers.Client for bulk calls.
func (b *Bulk) Client(hostID uint64) (httpClient *http.Client, baseURL string) {
	d := &dialer{p: b.p, hostID: hostID, under: b.transport}
	if b.p.cfg.Through != nil {
		d.under = b.p.cfg.Through(hostID, b.transport)
	}
	_, baseURL = b.p.Client(hostID)
	return &http.Client{Transport: d}, baseURL
}
