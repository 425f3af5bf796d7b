package client

import (
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	// forwardFor is how long the client has hosts forward its consumers before it tries the homes again.
	forwardFor = time.Minute
	// homePatience is how long a home that has answered before may be unreachable and still be named. The fleet
	// replaces a dead home sooner, so a longer time points to the network between this client and the home.
	//
	// Without this wait, every failover would leave streams forwarded. A home that responds too late for Receive causes
	// forwarding at once, because its partition would otherwise starve.
	homePatience = 2 * time.Second
)

// forwarding says whether receives, consume streams and settles ask a host to forward them.
type forwarding struct {
	always bool

	mu    sync.Mutex
	until time.Time
}

func (f *forwarding) on(now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.always || now.Before(f.until)
}

// homeNamed begins to forward if a host names a home that this client cannot reach.
func (f *forwarding) homeNamed(home *link, now time.Time) {
	if home.unreachable(now, homePatience) {
		f.begin(now)
	}
}

func (f *forwarding) begin(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.until = now.Add(forwardFor)
}

func (c *Client) forwards() bool { return c.router.forwarding.on(c.opts.Clock.Now()) }

// setForward sets the field `forward` of a request that has one, and reports whether the field is now true.
func (c *Client) setForward(req any) bool {
	if _, ok := req.(interface{ GetForward() bool }); !ok {
		return false
	}
	on, m := c.forwards(), req.(proto.Message).ProtoReflect()
	m.Set(m.Descriptor().Fields().ByName("forward"), protoreflect.ValueOfBool(on))
	return on
}
