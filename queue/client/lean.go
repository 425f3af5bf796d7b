package client

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/tierq/tierq/internal/lean"
	"github.com/tierq/tierq/internal/network"
)

// The streams to one host that get connections of their own. Further streams share the connection of HTTP/2, so a
// consumer of many partitions costs a host few open files. A pipe that has retired may still wait for answers.
const (
	leanPipes     = 2
	leanConsumers = 4
)

func (o *Options) dialer() *net.Dialer {
	return &net.Dialer{Timeout: o.DialTimeout, KeepAlive: 5 * time.Second}
}

// streamClient returns the HTTP client for one kind of streams to an address, with at most so many lean connections.
// The other streams go through gate.
func (c *Client) streamClient(addr string, conns int, gate *streamGate) *http.Client {
	o := &c.opts
	if o.NoUpgrade {
		gated := *o.HTTPClient
		gated.Transport = gate
		return c.withToken(&gated)
	}
	dial := func(ctx context.Context) (net.Conn, error) {
		if o.TLS == nil {
			return network.DialWith(ctx, o.dialer(), addr)
		}
		return o.TLS.Dial(ctx, o.dialer(), addr) // Without a named protocol, every server that can speaks HTTP/1.1.
	}
	return c.withToken(&http.Client{Transport: &lean.Transport{
		Dial: dial, MaxConns: conns, Fallback: gate,
		Pings: lean.Pings{After: o.PingAfter, Timeout: o.PingTimeout},
	}})
}
