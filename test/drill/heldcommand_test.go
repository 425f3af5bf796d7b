//go:build linux

package drill

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
)

// heldCommand is a command that reaches its fleet through a proxy. The proxy holds the calls of one name.
type heldCommand struct {
	a     *advising
	proxy *httptest.Server
	// arrived gets a channel for each held call. Closing that channel passes the call on.
	arrived chan chan struct{}
	held    chan struct{}
	ended   chan struct{}
	result  rig.Outcome
}

// holds starts a line, and returns when the proxy holds the nth call of a name. Later calls of that name are held too.
func (a *advising) holds(line, call string, nth int32) *heldCommand {
	a.t.Helper()
	c := &heldCommand{a: a, arrived: make(chan chan struct{}), ended: make(chan struct{})}
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: protocols}
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: a.f.Full()[0].API})
	forward.Transport, forward.FlushInterval = transport, -1
	forward.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	var calls atomic.Int32
	c.proxy = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) != call || calls.Add(1) < nth || c.hold(r) {
			forward.ServeHTTP(w, r)
		}
	}))
	c.proxy.Config.Protocols = protocols
	c.proxy.Start()
	a.t.Cleanup(func() { c.cut(); c.proxy.Close(); transport.CloseIdleConnections(); <-c.ended })
	a.text.WriteString("$ " + line + " # held at " + call + "\n")
	go func() {
		defer close(c.ended)
		c.result = a.shell("echo $$ > held.pid; export TIERQ_ADDR=" + c.proxy.URL[len("http://"):] + "; exec " + line)
	}()
	c.awaitCall()
	return c
}

// hold reports whether the caller still waits when the call may go on.
func (c *heldCommand) hold(r *http.Request) bool {
	pass := make(chan struct{})
	select {
	case c.arrived <- pass:
	case <-r.Context().Done():
	}
	select {
	case <-pass:
		return true
	case <-r.Context().Done():
		return false
	}
}

func (c *heldCommand) awaitCall() {
	c.a.t.Helper()
	select {
	case c.held = <-c.arrived:
	case <-c.ended:
		require.Fail(c.a.t, "the command has ended without the call", "%+v", c.result)
	}
}

func (c *heldCommand) pass() *heldCommand { close(c.held); return c }

// cancel is Ctrl-C.
func (c *heldCommand) cancel() *heldCommand { c.a.do("kill -INT $(cat held.pid)"); return c }

// cut takes the fleet out of the command's reach.
func (c *heldCommand) cut() *heldCommand {
	_ = c.proxy.Listener.Close()
	c.proxy.CloseClientConnections()
	return c
}

// output waits for the command's end, and returns all that it printed.
func (c *heldCommand) output() string {
	<-c.ended
	c.a.text.WriteString(c.result.Stdout + c.result.Stderr)
	return c.result.Stdout + c.result.Stderr
}

// failure is output for a command that must fail.
func (c *heldCommand) failure() string {
	c.a.t.Helper()
	output := c.output()
	require.NotZero(c.a.t, c.result.Exit, output)
	return output
}
