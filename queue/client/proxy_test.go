package client_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/connection"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/memnet"
	"github.com/tierq/tierq/internal/network"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/certs"
	"github.com/tierq/tierq/queue/certs/certstest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

var noLog = log.New(io.Discard, "", 0)

func onlyHTTP2() *http.Protocols {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	return p
}

// serve runs a server until the test ends, and returns its address. Without protocols it speaks only HTTP/1.1.
func serve(t *testing.T, protocols *http.Protocols, config *tls.Config, h http.HandlerFunc) string {
	ln, err := network.Listen("127.0.0.1:0")
	require.NoError(t, err)
	if config != nil {
		ln = tls.NewListener(ln, config)
	}
	server := &http.Server{Protocols: protocols, Handler: h, ErrorLog: noLog}
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(func() { _ = server.Close() })
	return ln.Addr().String()
}

// behindProxy returns a client that reaches the first host through Go's reverse proxy, if before lets a request pass.
func behindProxy(t *testing.T, f *clienttest.Fleet,
	before func(http.ResponseWriter, *http.Request) bool) *client.Client {
	transport := &http.Transport{DialContext: network.DialHTTP, Protocols: onlyHTTP2()}
	t.Cleanup(transport.CloseIdleConnections)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: f.Addr(1)})
	proxy.Transport, proxy.ErrorLog = transport, noLog
	o := quick(serve(t, onlyHTTP2(), nil, func(w http.ResponseWriter, r *http.Request) {
		if before(w, r) {
			proxy.ServeHTTP(w, r)
		}
	}))
	o.Forward = true
	return open(t, o)
}

// onFakeClock runs a test that relies on exact times.
func onFakeClock(t *testing.T, test func(*testing.T)) {
	fleettest.RunOnNet(t, func(t *testing.T, _ *memnet.Net) { test(t) })
}

func TestProxyThatHoldsStreamsCostsOneShortWait(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		f, ctx := fleetWithQueue(t, 1), within(t, clienttest.Patience+5*time.Minute)
		f.Grow("q", 6)
		c := behindProxy(t, f, func(_ http.ResponseWriter, r *http.Request) bool {
			body, err := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			return err == nil
		})
		publishToEach := func(bound time.Duration) {
			began := time.Now()
			for p := range uint32(6) {
				stored, err := c.PublishWith(ctx, "q", client.PublishOptions{Partition: &p}, client.Message{})
				require.NoError(t, err)
				require.False(t, stored[0].Duplicate)
			}
			require.Less(t, time.Since(began), bound)
		}
		publishToEach(500 * time.Millisecond)
		time.Sleep(2 * time.Minute) // The client asks again, but no publish waits for that.
		publishToEach(150 * time.Millisecond)

		began, handled := time.Now(), atomic.Int64{}
		working, stop := context.WithCancel(ctx)
		defer stop()
		_ = c.Consume(working, "q", "g", func(context.Context, *client.Delivery) error {
			if handled.Add(1) == 12 {
				require.Less(t, time.Since(began), time.Second)
				stop()
			}
			return nil
		}, client.ConsumeOptions{})
		require.EqualValues(t, 12, handled.Load())
	})
}

func TestSlowProxyThatPassesStreamsGetsThem(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		for _, delay := range []time.Duration{0, 600 * time.Millisecond} {
			var calls atomic.Int64
			c := behindProxy(t, fleetWithQueue(t, 1), func(_ http.ResponseWriter, r *http.Request) bool {
				if path.Base(r.URL.Path) == "Publish" {
					calls.Add(1)
				}
				time.Sleep(delay)
				return true
			})
			_, err := c.Publish(within(t, clienttest.Patience), "q", client.Message{})
			require.NoError(t, err)
			require.Zero(t, calls.Load())
		}
	})
}

func TestBatchIsSplitAtTheLimitOfAProxy(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		const limit = 1000
		f, ctx := fleetWithQueue(t, 1), within(t, clienttest.Patience)
		c := behindProxy(t, f, func(w http.ResponseWriter, r *http.Request) bool {
			if r.Header.Get("Connect-Content-Encoding") != "" { // Streams pass, and are cut at the limit.
				return true
			}
			body, _ := io.ReadAll(io.LimitReader(r.Body, limit+1))
			if r.Body = io.NopCloser(bytes.NewReader(body)); len(body) > limit {
				http.Error(w, "too large", http.StatusRequestEntityTooLarge)
			}
			return len(body) <= limit
		})
		messages := bodies(200)
		messages[100].Body = make([]byte, limit)
		stored, err := c.Publish(ctx, "q", messages...)
		requireCode(t, err, code.TooLarge, code.EffectNone)
		require.ErrorContains(t, err, "HTTP 413")
		var want []string
		for i, m := range messages {
			if require.Equal(t, i == 100, stored[i].Err != nil); i != 100 {
				want = append(want, string(m.Body))
			}
		}
		require.Equal(t, want, f.Bodies("q"))
	})
}

func TestStreamThatIsCutAtALimitLeavesEarlierRequestsUnknown(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f, ctx, passed := fleetWithQueue(t, 1), within(t, clienttest.Patience), make(chan struct{})
		f.Grow("q", 2)
		var opened atomic.Bool
		c := behindProxy(t, f, func(w http.ResponseWriter, r *http.Request) bool {
			switch call := path.Base(r.URL.Path); {
			case call == "Publish":
				w.WriteHeader(http.StatusForbidden)
			case call == "PublishStream" && r.Header.Get("Connect-Content-Encoding") == "":
				_, _ = r.Body.Read(make([]byte, 1))
				if opened.Swap(true) { // The repeat of the earlier request.
					w.WriteHeader(http.StatusForbidden)
					break
				}
				close(passed)
				_, _ = io.CopyN(io.Discard, r.Body, 1000)
				w.WriteHeader(http.StatusRequestEntityTooLarge)
			default:
				return true
			}
			return false
		})
		publish := func(partition uint32, size int) error {
			o := client.PublishOptions{Partition: &partition}
			_, err := c.PublishWith(ctx, "q", o, client.Message{Body: make([]byte, size)})
			return err
		}
		earlier := make(chan error, 1)
		go func() { earlier <- publish(0, 1) }()
		<-passed
		requireCode(t, publish(1, 2000), code.NotPermitted, code.EffectNone)
		requireCode(t, <-earlier, code.QuorumLost, code.EffectMaybe)
	})
}

// failedWrites returns the errors of a unary change, and of a publish by a stream.
func failedWrites(t *testing.T, o client.Options) []error {
	o.FailFast = true
	_, created := open(t, o).CreateQueue(within(t, clienttest.Patience), &tierqv1.CreateQueueRequest{Name: "q"})
	first := client.PublishOptions{Partition: new(uint32)}
	_, published := open(t, o).PublishWith(within(t, clienttest.Patience), "q", first, client.Message{})
	return []error{created, published}
}

func TestStatusOfAProxyIsNamed(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		for status, want := range map[int]code.Code{
			401: code.AuthFailed, 403: code.NotPermitted, 404: code.Malformed, 413: code.TooLarge, 429: code.RateLimited,
			500: code.Unavailable, 502: code.Unavailable, 503: code.Unavailable, 504: code.Unavailable,
		} {
			for _, kind := range []string{"text/html", "application/json"} {
				o := quick(serve(t, onlyHTTP2(), nil, func(w http.ResponseWriter, r *http.Request) {
					if r.Header.Get("Connect-Content-Encoding") == "" {
						_, _ = r.Body.Read(make([]byte, 1))
					}
					w.Header().Set("Content-Type", kind)
					w.WriteHeader(status)
					_, _ = io.WriteString(w, `{"message": "the gateway says no"}`)
				}))
				o.FailFast = true
				_, err := open(t, o).DescribeQueue(within(t, clienttest.Patience), "q")
				requireCode(t, err, want, code.EffectNone)
				require.ErrorContains(t, err, fmt.Sprint("answered HTTP ", status))
				for _, err := range failedWrites(t, o) {
					require.ErrorContains(t, err, fmt.Sprint("answered HTTP ", status))
					if status >= 500 { // The proxy may have passed the request on.
						requireCode(t, err, code.QuorumLost, code.EffectMaybe)
					} else {
						requireCode(t, err, want, code.EffectNone)
					}
				}
			}
		}
	})
}

func TestWrongProtocolIsNamed(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		cert, key, ca := certstest.NewCA(t, "ca").Files(t.TempDir(), time.Hour, "127.0.0.1")
		store := func(o certs.Options) *certs.Store {
			s, err := certs.Open(o)
			require.NoError(t, err)
			return s
		}
		_, _, otherCA := certstest.NewCA(t, "other").Files(t.TempDir(), time.Hour, "127.0.0.1")
		trusting, host := store(certs.Options{Files: certs.Files{CA: ca}}), certs.Files{Cert: cert, Key: key}
		secure := func(protocol string) *tls.Config { return store(certs.Options{Files: host}).Server(protocol) }
		mutual := store(certs.Options{Files: certs.Files{Cert: cert, Key: key, CA: ca}})
		old := secure("h2")
		old.GetConfigForClient, old.MinVersion, old.MaxVersion = nil, tls.VersionTLS12, tls.VersionTLS12
		for _, c := range []struct {
			server *tls.Config
			client *certs.Store
			want   string
		}{
			{secure("h2"), nil, "it expects TLS: " + connection.TurnTLSOn},
			{nil, trusting, "it does not speak TLS: " + connection.TurnTLSOff},
			{nil, nil, "it does not speak HTTP/2"},
			{secure("http/1.1"), trusting, "it does not speak HTTP/2"},
			{mutual.Server("h2"), trusting, connection.NameClientCert},
			{old, trusting, "it does not offer TLS 1.3"},
			{secure("h2"), store(certs.Options{Files: certs.Files{CA: otherCA}}), connection.NameCA},
			{secure("h2"), store(certs.Options{Files: certs.Files{CA: ca}, ServerName: "b"}), connection.NameServer},
		} {
			o := quick(serve(t, nil, c.server, http.NotFound))
			o.TLS = c.client
			for _, err := range failedWrites(t, o) {
				require.ErrorContains(t, err, c.want)
				requireCode(t, err, code.Unavailable, code.EffectNone)
				require.NotContains(t, connection.ForFlags(err.Error()), "Options")
			}
		}
	})
}

func TestLastAnswerOutlastsATryThatTimesOut(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		for _, failFast := range []bool{false, true} {
			f, hang := fleetWithQueue(t, 1), make(chan struct{})
			defer close(hang)
			var refused atomic.Bool
			f.SetHook(func(clienttest.Call) clienttest.Fate {
				if refused.Swap(true) {
					return clienttest.Fate{Hold: hang}
				}
				return clienttest.Fate{Err: code.New(code.Unavailable, "the audit log cannot be written")}
			})
			o := quick(f.Addrs()...)
			o.FailFast = failFast
			_, err := open(t, o).CreateQueue(within(t, 10*time.Second), &tierqv1.CreateQueueRequest{Name: "other"})
			require.ErrorContains(t, err, "the audit log cannot be written")
			require.Equal(t, code.EffectMaybe, code.Of(err).Effect)
		}
	})
}

func TestFailFastRetriesAtASlowHost(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		f, hang := fleetWithQueue(t, 1), make(chan struct{})
		defer close(hang)
		var tries atomic.Int32
		f.SetHook(func(c clienttest.Call) clienttest.Fate {
			if c.Procedure == "CreateQueue" && tries.Add(1) <= 2 {
				return clienttest.Fate{Hold: hang}
			}
			return clienttest.Fate{}
		})
		o := quick(f.Addrs()...)
		o.FailFast = true
		_, err := open(t, o).CreateQueue(within(t, time.Minute), &tierqv1.CreateQueueRequest{Name: "other"})
		require.NoError(t, err)
		require.EqualValues(t, 3, tries.Load())
	})
}
