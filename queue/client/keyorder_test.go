package client_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/clienttest"
)

// proxied returns options for a client whose requests pass through edit. An answer from edit replaces the host's.
func proxied(t *testing.T, h *nodetest.Fleet, edit func(*http.Request) *http.Response) client.Options {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	direct := &http.Transport{DialContext: network.DialHTTP, Protocols: protocols}
	t.Cleanup(direct.CloseIdleConnections)
	o := quick(h.Addrs...)
	o.HTTPClient = &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
		r = r.Clone(r.Context())
		if answer := edit(r); answer != nil {
			return answer, r.Body.Close()
		}
		return direct.RoundTrip(r)
	})}
	return o
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// asOlderHost drops the wish for one message of each key from the start of a stream.
func asOlderHost(r *http.Request) *http.Response {
	if !strings.HasSuffix(r.URL.Path, "/Consume") {
		return nil
	}
	var head [5]byte
	_, _ = io.ReadFull(r.Body, head[:])
	raw := make([]byte, binary.BigEndian.Uint32(head[1:]))
	_, _ = io.ReadFull(r.Body, raw)
	var first tierqv1.ConsumeRequest
	if proto.Unmarshal(raw, &first) != nil || first.GetStart() == nil {
		return nil // The stream was cut.
	}
	first.GetStart().OnePerKey = false
	raw, _ = proto.Marshal(&first)
	raw = append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(raw))), raw...)
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(raw), r.Body), r.Body}
	return nil
}

// withoutStreams answers as a proxy does that cannot stream.
func withoutStreams(r *http.Request) *http.Response {
	if !strings.HasSuffix(r.URL.Path, "/Consume") {
		return nil
	}
	return &http.Response{StatusCode: http.StatusNotFound, ProtoMajor: 2, Body: http.NoBody, Request: r}
}

func unchanged(*http.Request) *http.Response { return nil }

// declare makes a queue with the group "g".
func declare(t *testing.T, h *nodetest.Fleet, queue string, q client.QueueSpec, g client.GroupSpec) {
	t.Helper()
	require.NoError(t, h.Client.EnsureQueue(t.Context(), queue, q))
	require.NoError(t, h.Client.EnsureGroup(t.Context(), queue, "g", g))
}

// sendKeyed publishes the bodies 1 to n for each key, one key after the other.
func sendKeyed(t *testing.T, h *nodetest.Fleet, queue string, n int, keys ...string) {
	t.Helper()
	var ms []client.Message
	for _, key := range keys {
		for i := range n {
			ms = append(ms, client.Message{Key: []byte(key), Body: fmt.Append(nil, i+1)})
		}
	}
	_, err := h.Client.Publish(t.Context(), queue, ms...)
	require.NoError(t, err)
}

// work runs Consume on the group "g" until the returned function is called, or the fleet stops.
func work(h *nodetest.Fleet, c *client.Client, queue string, o client.ConsumeOptions, f client.Handler) (stop func()) {
	return h.Go(func(ctx context.Context) error { return c.Consume(ctx, queue, "g", f, o) })
}

// next waits for a value.
func next[T any](t *testing.T, values <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-values:
	case <-time.After(clienttest.Patience):
		t.Fatal("nothing came")
	}
	return v
}

func TestKeyBatchesReachHandlersInOrder(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) { testKeyBatchesReachHandlersInOrder(t, false) })
}

func TestKeyBatchesWithoutWaitingReachHandlersInOrder(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) { testKeyBatchesReachHandlersInOrder(t, true) })
}

func testKeyBatchesReachHandlersInOrder(t *testing.T, batches bool) {
	h := nodetest.New(t)
	hosts := map[string]func(*http.Request) *http.Response{
		"streams": unchanged, "older": asOlderHost, "polls": withoutStreams,
	}
	ends := map[string]struct {
		err  error
		want string
	}{
		"nack":    {errors.New("busy"), "1.1 2.1 3.1 3.2 4.1 5.1"},
		"release": {client.ErrRelease, "1.1 2.1 3.1 3.1 4.1 5.1"},
		"reject":  {&client.Reject{Reason: "bad"}, "1.1 2.1 3.1 4.1 5.1"},
	}
	for host, edit := range hosts {
		for name, end := range ends {
			t.Run(host+"-"+name, func(t *testing.T) {
				queue := host + "-" + name
				declare(t, h, queue, client.QueueSpec{KeyOrder: true},
					client.GroupSpec{KeyBatches: true, Delays: []time.Duration{time.Millisecond}})
				sendKeyed(t, h, queue, 5, "a")
				var running sync.Mutex
				runs, failed := make(chan string, 100), false
				o := client.ConsumeOptions{Concurrency: 4, MaxInFlight: 8, Wait: 50 * time.Millisecond}
				if batches {
					o.KeyBatches, o.MaxInFlight = true, 40
				}
				c := open(t, proxied(t, h, edit))
				stop := work(h, c, queue, o, func(_ context.Context, d *client.Delivery) error {
					if !assert.True(t, running.TryLock(), "two messages of the key run at once") {
						return nil
					}
					defer running.Unlock()
					assert.Equal(t, queue+"/g", d.Queue+"/"+d.Group)
					runs <- fmt.Sprintf("%s.%d", d.Body, d.Attempt)
					if string(d.Body) == "3" && !failed {
						failed = true
						return end.err
					}
					return nil
				})
				defer stop()
				for _, want := range strings.Fields(end.want) {
					require.Equal(t, want, next(t, runs), "message.attempt")
				}
			})
		}
	}
}

// Key order must not cost concurrency: a long key leaves the other handlers to other keys, and without key order a key
// means nothing to the client.
func TestKeysLeaveNoHandlerIdle(t *testing.T) { fleettest.Run(t, testKeysLeaveNoHandlerIdle) }

func testKeysLeaveNoHandlerIdle(t *testing.T) {
	h := nodetest.New(t)
	declare(t, h, "ordered", client.QueueSpec{KeyOrder: true}, client.GroupSpec{KeyBatches: true})
	sendKeyed(t, h, "ordered", 20, "a", "b", "c", "d")
	declare(t, h, "unordered", client.QueueSpec{}, client.GroupSpec{})
	sendKeyed(t, h, "unordered", 4, "a")
	for _, queue := range []string{"ordered", "unordered"} {
		began := make(chan struct{}, 100)
		o := client.ConsumeOptions{Concurrency: 4, MaxInFlight: 4}
		held, finish := context.WithCancel(t.Context())
		stop := work(h, h.Client, queue, o, func(context.Context, *client.Delivery) error {
			began <- struct{}{}
			<-held.Done()
			return nil
		})
		for range 4 {
			next(t, began)
		}
		finish()
		stop()
	}
}
