package node

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/openfiles"
	"github.com/tierq/tierq/queue/code"
)

const (
	// An HTTP/2 client that is silent for pingAfter is pinged, and cut off if it does not answer within pingTimeout.
	// A lean connection has the same times.
	pingAfter   = 10 * time.Second
	pingTimeout = 10 * time.Second
	// unackedTimeout does the same for HTTP/1.1, which has no ping: TCP gives up on data and keep-alive probes.
	unackedTimeout = 30 * time.Second
	// refusalTime is how long a connection beyond the limit may stay to hear the reason.
	refusalTime = 2 * time.Second
	// refusalWait is how long a listener stops accepting while earlier refusals are being answered.
	refusalWait = 100 * time.Millisecond
)

// processFiles is shared by the hosts of a process, as the limit of open files is.
var processFiles = openfiles.NewBudget(openfiles.Limit)

// warnOfFileLimit logs a limit of open files that leaves little room for clients.
func warnOfFileLimit(log *zap.Logger) {
	if u := processFiles.Usage(); u.Limit < u.Advised {
		log.Warn("the limit of open files is low: raise `ulimit -n`, or LimitNOFILE in a unit file",
			event.Is("open-files-low"), zap.Int("limit", u.Limit), zap.Int("advised", u.Advised))
	}
}

// connGate keeps the connections of one server within a pool of processFiles. A connection beyond the pool is refused
// with a reason, or closed without one if the refusals before it take too long.
type connGate struct {
	pool    openfiles.Pool
	log     *zap.Logger
	refused prometheus.Counter
	warn    rate.Sometimes
	open    sync.Map // net.Conn to the func() that returns its descriptor
}

// refusedKey marks the context of a connection that is beyond its pool.
type refusedKey struct{}

// limitConns puts a connGate in front of s.
func limitConns(s *http.Server, pool openfiles.Pool, log *zap.Logger, refused prometheus.Counter) {
	g := &connGate{pool: pool, log: log, refused: refused, warn: rate.Sometimes{Interval: time.Minute}}
	next := s.Handler
	s.ConnContext, s.ConnState = g.enter, g.changed
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 && r.ContentLength != 0 {
			// The server waits for a body that no handler reads, such as that of a call without a token.
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(admission.BodyTimeout))
		}
		if r.Context().Value(refusedKey{}) == nil {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Connection", "close")
		api.Refuse(w, r, code.New(code.Unavailable, "this host has all the connections that its limit of %d open "+
			"files allows: close some, or raise its `ulimit -n`", openfiles.Limit()))
	})
}

// enter runs in the server's accept loop, so at most one connection is ever uncounted.
func (g *connGate) enter(ctx context.Context, c net.Conn) context.Context {
	if processFiles.Take(g.pool) {
		setUnackedTimeout(c)
		g.open.Store(c, func() { processFiles.Return(g.pool) })
		return ctx
	}
	g.refused.Inc()
	g.warn.Do(func() {
		g.log.Warn("connections are refused to keep files for the log, the store and the peers: raise `ulimit -n`",
			event.Is("connections-refused"), zap.Stringer("listener", c.LocalAddr()), zap.Int("limit", openfiles.Limit()))
	})
	if takeRefusal() {
		end := time.AfterFunc(refusalTime, func() { _ = c.Close() })
		g.open.Store(c, func() { end.Stop(); processFiles.Return(openfiles.Refusals) })
	} else {
		_ = c.Close()
	}
	return context.WithValue(ctx, refusedKey{}, true)
}

func takeRefusal() bool {
	for began := time.Now(); !processFiles.Take(openfiles.Refusals); time.Sleep(time.Millisecond) {
		if time.Since(began) > refusalWait {
			return false
		}
	}
	return true
}

func (g *connGate) changed(c net.Conn, state http.ConnState) {
	if state != http.StateClosed {
		return
	}
	if leave, ok := g.open.LoadAndDelete(c); ok {
		leave.(func())()
	}
}

// connBytes is about the memory of an idle connection with TLS.
const connBytes = 64 << 10

// shedConns ends each connection after its request, while the host is low on memory and connections take more than a
// sixteenth of its limit. The request itself is served, so acks and health checks go on.
func shedConns(next http.Handler, m processMemory) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m.gauge.IsLow() && uint64(processFiles.Usage().Clients)*connBytes > m.limit.Bytes/16 {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// connMetrics registers the series about connections and returns the counter of refused ones.
func connMetrics(reg prometheus.Registerer) prometheus.Counter {
	refused := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "tierq_connections_refused_total",
		Help: "Connections refused because the process was near its limit of open files.",
	})
	open := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tierq_api_connections",
		Help: "Open connections of clients, counted for the whole process.",
	}, func() float64 { return float64(processFiles.Usage().Clients) })
	most := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tierq_api_connections_max", Help: "Connections of clients that the limit of open files allows.",
	}, func() float64 { return float64(processFiles.Usage().MaxClients) })
	reg.MustRegister(refused, open, most)
	return refused
}
