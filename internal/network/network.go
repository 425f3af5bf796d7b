// Package network is the one place where TierQ listens and dials, so that tests can replace TCP with a network in
// memory.
package network

import (
	"context"
	"net"
	"sync/atomic"
)

// Fake stands in for TCP.
type Fake interface {
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, d *net.Dialer, address string) (net.Conn, error)
}

var fake atomic.Pointer[Fake]

// Replace sends all calls to f until restore is called. It applies to the whole process, and only package fleettest
// and the simulation may call it.
func Replace(f Fake) (restore func()) {
	fake.Store(&f)
	return func() { fake.Store(nil) }
}

// Listen binds a TCP address.
func Listen(address string) (net.Listener, error) {
	return ListenWith(context.Background(), &net.ListenConfig{}, address)
}

// ListenWith is Listen with socket options.
func ListenWith(ctx context.Context, c *net.ListenConfig, address string) (net.Listener, error) {
	if f := fake.Load(); f != nil {
		return (*f).Listen(address)
	}
	return c.Listen(ctx, "tcp", address)
}

// Dial connects to a TCP address.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	return DialWith(ctx, &net.Dialer{}, address)
}

// DialWith is Dial with a timeout or socket options.
func DialWith(ctx context.Context, d *net.Dialer, address string) (c net.Conn, err error) {
	if f := fake.Load(); f != nil {
		c, err = (*f).Dial(ctx, d, address)
	} else {
		c, err = d.DialContext(ctx, "tcp", address)
	}
	if hook := DialHook(ctx); hook != nil && err == nil {
		hook(c)
	}
	return c, err
}

// DialLocal connects to a datagram socket of this machine, which no Fake stands in for. A leading @ names an abstract
// socket.
func DialLocal(path string) (net.Conn, error) { return net.Dial("unixgram", path) }

type hookKey struct{}

// WithDialHook returns a context whose dials call hook with their connection, in the goroutine that dials. A caller
// thus gets at the socket below layers of wrappers. hook may be nil.
func WithDialHook(ctx context.Context, hook func(net.Conn)) context.Context {
	return context.WithValue(ctx, hookKey{}, hook)
}

// DialHook returns the hook of a context, or nil.
func DialHook(ctx context.Context) func(net.Conn) {
	hook, _ := ctx.Value(hookKey{}).(func(net.Conn))
	return hook
}

// DialHTTP is Dial for the field DialContext of an http.Transport.
func DialHTTP(ctx context.Context, _, address string) (net.Conn, error) { return Dial(ctx, address) }
