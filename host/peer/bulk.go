package peer

import (
	"net/http"
	"time"
)

// Bulk makes calls over connections of their own, so that no report waits behind a large reply. Peers.Close ends the
// connections.
type Bulk struct{ p *Peers }

// NewBulk returns a Bulk, which makes no connection before its first call.
func (p *Peers) NewBulk() *Bulk { return &Bulk{p: p} }

func (b *Bulk) pool(hostID uint64) *pool {
	return b.p.poolOf(poolKey{b, hostID}, func() *pool {
		relay := b.p.relayTo(hostID)
		return &pool{store: b.p.cfg.TLS, dialTimeout: 5 * time.Second, relay: relay, tune: func(t *http.Transport) {
			t.DisableCompression, t.MaxConnsPerHost, t.IdleConnTimeout = true, 1, 10*time.Second
			// A ping's answer may wait behind much data on a slow link.
			t.HTTP2 = &http.HTTP2Config{SendPingTimeout: 5 * time.Second, PingTimeout: 10 * time.Second}
		}}
	})
}

// Client is Peers.Client for bulk calls.
func (b *Bulk) Client(hostID uint64) (httpClient *http.Client, baseURL string) {
	_, baseURL = b.p.Client(hostID)
	return &http.Client{Transport: b.p.dialer(b.pool(hostID), hostID, "")}, baseURL
}
