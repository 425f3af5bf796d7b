package api

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// pipedHost serves the API over pipes in a synctest bubble, so that times are exact. It is its own listener and
// backend: a publish to the queue "held" waits for the end of the test, and one to "slow" takes 50 ms.
type pipedHost struct {
	Backend
	t        *testing.T
	registry *prometheus.Registry
	conns    chan net.Conn
	end      chan struct{}
	running  sync.WaitGroup
	stored   atomic.Int32
}

const (
	pipedURL = "http://host.invalid"
	// pipedBudget gives a tenant 8 MiB for large requests, of which new ones get 6, and 16 MiB for answers.
	pipedBudget = 64 << 20
)

// withPipedHost runs a test, and requires that the whole budget comes back afterwards.
func withPipedHost(t *testing.T, peer bool, test func(*testing.T, *pipedHost)) {
	faketime.Test(t, func(t *testing.T) {
		h := &pipedHost{t: t, registry: prometheus.NewRegistry(), conns: make(chan net.Conn), end: make(chan struct{})}
		mux := http.NewServeMux()
		s := &http.Server{Handler: NamedTenant(mux), Protocols: new(http.Protocols), HTTP2: new(http.HTTP2Config)}
		s.Protocols.SetHTTP1(true)
		s.Protocols.SetUnencryptedHTTP2(true)
		admission.Bound(s, 0)
		gate := admission.NewGate(admission.Options{Bytes: pipedBudget, Peer: peer})
		h.registry.MustRegister(gate)
		server := NewServer(Options{Backend: h, Gate: gate})
		server.Mount(mux)
		mux.Handle("/v1/", server.PlainHTTP(NamedTenant))
		h.running.Go(func() { _ = s.Serve(h) })
		defer func() {
			_ = s.Close()
			h.running.Wait()
			<-time.After(time.Minute)
			require.Zero(t, h.metric("tierq_request_bytes"))
		}()
		test(t, h)
	})
}

func (h *pipedHost) Addr() net.Addr { return &net.UnixAddr{} }
func (h *pipedHost) Close() error   { close(h.end); return nil }

func (h *pipedHost) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.end:
		return nil, net.ErrClosed
	}
}

func (h *pipedHost) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	h.conns <- far
	return near, nil
}

func (h *pipedHost) client(tenant string, http2 bool) connect.HTTPClient {
	tr := &http.Transport{DialContext: h.dial, HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}}
	if http2 {
		tr.Protocols, tr.MaxConnsPerHost = new(http.Protocols), 1
		tr.Protocols.SetUnencryptedHTTP2(true)
	}
	return tampering{&http.Client{Transport: tr}, func(r *http.Request) { r.Header.Set(tenantHeader, tenant) }}
}

// metric sums a series over its labels once the host is at rest.
func (h *pipedHost) metric(name string) (sum int) {
	synctest.Wait()
	families, err := h.registry.Gather()
	require.NoError(h.t, err)
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == name {
				sum += int(m.GetGauge().GetValue() + m.GetCounter().GetValue())
			}
		}
	}
	return sum
}

func (h *pipedHost) Publish(ctx context.Context, p Publish) (PublishReply, error) {
	index := queue.Index(h.stored.Add(1))
	if p.Queued != nil {
		p.Queued()
	}
	switch p.Queue {
	case "held":
		<-h.end
	case "slow":
		<-time.After(50 * time.Millisecond)
	case "retained":
		time.AfterFunc(time.Second, admission.Retain(ctx))
	}
	reply := storedAs(queue.MessageResult{Code: code.OK})
	reply.Index = index
	return reply, nil
}

func (h *pipedHost) PartitionCount(context.Context, string) (uint32, <-chan struct{}) { return 1, nil }

// Receive has a message of 3 MiB for the queue "full", and waits in vain for any other.
func (h *pipedHost) Receive(ctx context.Context, r Receive) ([]Delivery, queue.Epoch, error) {
	if r.Queue == "full" {
		d := Delivery{Receipt: "r"}
		d.Message.Body = make([]byte, 3<<20)
		return []Delivery{d}, 1, nil
	}
	<-ctx.Done()
	return nil, 1, nil
}

func (h *pipedHost) consume(c connect.HTTPClient, queueName string) (receive func() error) {
	stream := tierqv1connect.NewStreamServiceClient(c, pipedURL).Consume(context.Background())
	h.t.Cleanup(func() { _ = stream.CloseRequest() })
	start := &tierqv1.ConsumeRequest_Start{Start: &tierqv1.ConsumeStart{Queue: queueName}}
	require.NoError(h.t, stream.Send(&tierqv1.ConsumeRequest{Request: start}))
	receive = func() error { _, err := stream.Receive(); return err }
	require.NoError(h.t, receive())
	synctest.Wait()
	return receive
}

func TestTenantAtItsShareIsRefusedAndHoldsUpNobody(t *testing.T) {
	for _, d := range dialects[:4] {
		for _, peer := range []bool{false, true} {
			withPipedHost(t, peer, func(t *testing.T, h *pipedHost) {
				loud, large, began := h.client("loud", true), publishOf("held", 1200<<10), time.Now()
				h.running.Go(func() { _ = publishVia(loud, pipedURL, publishOf("held", 5<<20)) })
				synctest.Wait()
				refusals := make(chan error, 10) // Their unread bytes would fill the connection's window.
				for range cap(refusals) {
					h.running.Go(func() { refusals <- publishVia(loud, pipedURL, large, d) })
					synctest.Wait()
				}
				require.EqualValues(t, 1, h.stored.Load())
				require.NoError(t, publishVia(loud, pipedURL, publishOf("q", 100), d))
				require.NoError(t, publishVia(h.client("quiet", true), pipedURL, publishOf("q", 2<<20), d))
				require.Zero(t, time.Since(began), "neither a small request nor another tenant waits")
				for range cap(refusals) {
					requireRefusal(t, code.Backpressure, <-refusals)
				}
				require.Less(t, time.Since(began), time.Second)
				require.Equal(t, peer, time.Since(began) == 0, "only a forwarded call does not wait for room")
				require.Equal(t, cap(refusals), h.metric("tierq_request_refusals_total"))
			})
		}
	}
}

func TestFloodOfOneQueueLeavesRoomForAnother(t *testing.T) {
	for _, d := range dialects[:4] {
		withPipedHost(t, false, func(t *testing.T, h *pipedHost) {
			for range 20 { // each on a connection of its own
				h.running.Go(func() { _ = publishVia(h.client("a", false), pipedURL, publishOf("held", 1<<20)) })
			}
			synctest.Wait()
			began := time.Now()
			require.EqualValues(t, 5, h.stored.Load())
			require.NoError(t, publishVia(h.client("a", true), pipedURL, publishOf("q", 1<<20), d))
			require.Zero(t, time.Since(began))
		})
	}
}

func TestInflatingAndDecodingAreCharged(t *testing.T) {
	withPipedHost(t, false, func(t *testing.T, h *pipedHost) {
		c := h.client("a", true)
		empties := &tierqv1.PublishRequest{Queue: "held", Messages: make([]*tierqv1.OutMessage, 10_000)}
		h.running.Go(func() { _ = publishVia(c, pipedURL, empties) })
		require.Greater(t, h.metric("tierq_request_bytes"), 200*proto.Size(empties))
		requireRefusal(t, code.Backpressure, publishVia(c, pipedURL, empties))
		requireRefusal(t, code.Backpressure, publishVia(c, pipedURL, publishOf("q", 4<<20), connect.WithSendGzip()))
		require.NoError(t, publishVia(h.client("b", true), pipedURL, publishOf("q", 9<<20)), "above the share, but alone")
	})
}

func TestRetainedRequestStaysChargedAfterItsAnswer(t *testing.T) {
	withPipedHost(t, false, func(t *testing.T, h *pipedHost) {
		require.NoError(t, publishVia(h.client("a", true), pipedURL, publishOf("retained", 1<<20)))
		require.Greater(t, h.metric("tierq_request_bytes"), 1<<20)
	})
}

func TestPipelinedPublishesAreSlowedInOrder(t *testing.T) {
	withPipedHost(t, false, func(t *testing.T, h *pipedHost) {
		stream := tierqv1connect.NewStreamServiceClient(h.client("a", true), pipedURL).PublishStream(t.Context())
		const n = 20
		h.running.Go(func() {
			defer stream.CloseRequest()
			for range n {
				_ = stream.Send(publishOf("slow", 1<<20))
			}
		})
		synctest.Wait()
		require.EqualValues(t, 5, h.stored.Load())
		for i := range n {
			answer, err := stream.Receive()
			require.NoError(t, err)
			require.EqualValues(t, i+1, answer.GetPublished().GetIndex())
		}
	})
}

func TestIdleCallsHoldNothingAndHaveNoDeadline(t *testing.T) {
	withPipedHost(t, false, func(t *testing.T, h *pipedHost) {
		c := h.client("a", true)
		h.consume(c, "empty")
		stream := tierqv1connect.NewStreamServiceClient(c, pipedURL).PublishStream(t.Context())
		defer stream.CloseRequest()
		for _, http2 := range []bool{false, true} {
			require.NoError(t, stream.Send(publishOf("q", 1<<20)))
			_, err := stream.Receive()
			require.NoError(t, err)
			polled := make(chan error, 1)
			h.running.Go(func() {
				poll := connect.NewRequest(&tierqv1.ReceiveRequest{Queue: "empty", WaitMs: proto.Uint32(20_000)})
				_, err := tierqv1connect.NewGroupServiceClient(h.client("a", http2), pipedURL).Receive(t.Context(), poll)
				polled <- err
			})
			<-time.After(19 * time.Second)
			require.Zero(t, h.metric("tierq_request_bytes"))
			require.Empty(t, polled)
			require.NoError(t, <-polled)
		}
		require.Zero(t, h.metric("tierq_request_stalls_total"))
	})
}

// trickle returns a body that brings step bytes of data each second, and stalls for a minute after them unless whole.
func (h *pipedHost) trickle(data []byte, step int, whole bool) io.Reader {
	r, w := io.Pipe()
	h.running.Go(func() {
		defer w.Close()
		for len(data) > 0 {
			n, err := w.Write(data[:min(step, len(data))])
			if data = data[n:]; err != nil {
				return
			}
			<-time.After(time.Second)
		}
		if !whole {
			<-time.After(time.Minute)
		}
	})
	return r
}

func TestBodyHasADeadlineThatASteadyUploadMeets(t *testing.T) {
	one := publishOf("q", 300_000)
	data, err := proto.Marshal(one)
	require.NoError(t, err)
	withPipedHost(t, false, func(t *testing.T, h *pipedHost) {
		requireLate := func(call func() error) {
			began := time.Now()
			requireRefusal(t, code.DeadlineExceeded, call())
			require.InDelta(t, 11, time.Since(began).Seconds(), 1)
			require.Zero(t, h.metric("tierq_request_bytes"))
		}
		for _, http2 := range []bool{true, false} {
			for _, length := range []int{len(data), -1} {
				send := func(body io.Reader) error {
					return publishVia(withBody(h.client("a", http2), body, length), pipedURL, one)
				}
				require.NoError(t, send(h.trickle(data, 5000, true)))
				requireLate(func() error { return send(h.trickle(data[:len(data)-1], len(data), false)) })
				if http2 {
					requireLate(func() error { return send(h.trickle(data, 10, true)) })
				}
			}
		}
		for _, begun := range [][]byte{{0}, append(prefixOf(0, len(data)), data[:100]...)} {
			c := withBody(h.client("a", true), h.trickle(begun, len(begun), false), -1)
			stream := tierqv1connect.NewStreamServiceClient(c, pipedURL).PublishStream(t.Context())
			require.NoError(t, stream.CloseRequest())
			requireLate(func() error { _, err := stream.Receive(); return err })
		}
	})
}

// Some HTTP/1 clients read only after their last byte, and others stop sending when the answer is complete.
func TestEarlyRefusalIsCompleteAndTheBodyIsStillTaken(t *testing.T) {
	withPipedHost(t, false, func(t *testing.T, h *pipedHost) {
		conn, _ := h.dial(t.Context(), "", "")
		fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: h\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n",
			tierqv1connect.QueueServicePublishProcedure, 25<<20)
		answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
		require.NoError(t, err)
		text, err := io.ReadAll(answer.Body)
		require.NoError(t, err)
		require.Contains(t, string(text), "TOO_LARGE")
		_, err = conn.Write(make([]byte, 25<<20))
		require.NoError(t, err)
	})
}

func TestUnreadAnswersAreBounded(t *testing.T) {
	withPipedHost(t, false, func(t *testing.T, h *pipedHost) {
		c := h.client("loud", true)
		receive := h.consume(c, "full")
		<-time.After(10 * time.Minute)
		require.NoError(t, receive(), "within the share a consumer may take its time")

		for range 10 {
			h.consume(c, "full")
		}
		require.InDelta(t, 12<<20, h.metric("tierq_request_bytes"), 1<<20, "six of the pushes are not even built")
		poll := func(c connect.HTTPClient) error {
			request := connect.NewRequest(&tierqv1.ReceiveRequest{Queue: "full", WaitMs: new(uint32)})
			_, err := tierqv1connect.NewGroupServiceClient(c, pipedURL).Receive(t.Context(), request)
			return err
		}
		requireRefusal(t, code.Backpressure, poll(c))
		require.NoError(t, poll(h.client("quiet", true)))
		<-time.After(time.Minute)
		require.GreaterOrEqual(t, h.metric("tierq_request_stalls_total"), 8)
		require.NoError(t, poll(c))
	})
}
