//go:build linux

package drill

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
)

// portGate stands at a host's told address, and passes connections on to the address that the host binds. While the
// gate is cut, nothing passes and nothing is refused, as behind a firewall that drops packets.
type portGate struct {
	bound string
	cut   atomic.Bool

	mu    sync.Mutex
	conns map[net.Conn]bool
}

func newPortGate(t *testing.T, told string) *portGate {
	t.Helper()
	listener, err := net.Listen("tcp", told)
	require.NoError(t, err)
	g := &portGate{bound: freeport.For(t), conns: map[net.Conn]bool{}}
	t.Cleanup(func() { _ = listener.Close(); g.mend() })
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			go g.pass(in)
		}
	}()
	return g
}

func (g *portGate) pass(in net.Conn) {
	g.mu.Lock()
	g.conns[in] = true
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.conns, in)
		_ = in.Close()
	}()
	out, err := net.Dial("tcp", g.bound)
	if err != nil {
		return
	}
	defer func() { _ = out.Close() }()
	go func() {
		_, _ = io.Copy(gatedWriter{in, g}, out)
		if !g.cut.Load() {
			_ = in.Close()
		}
	}()
	_, _ = io.Copy(gatedWriter{out, g}, in)
}

// mend ends the cut, and the connections that have lost bytes.
func (g *portGate) mend() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.conns {
		_ = c.Close()
	}
	g.cut.Store(false)
}

type gatedWriter struct {
	to   io.Writer
	gate *portGate
}

func (w gatedWriter) Write(p []byte) (int, error) {
	if w.gate.cut.Load() {
		return len(p), nil
	}
	return w.to.Write(p)
}
