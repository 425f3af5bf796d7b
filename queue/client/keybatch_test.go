package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
)

var (
	orderedQueue = client.QueueSpec{KeyOrder: true}
	batchGroup   = client.GroupSpec{KeyBatches: true, Delays: []time.Duration{time.Millisecond}}
)

// The first ack is held up until the whole batch has run, and then fails. No later message may be acked or count a
// failure, or the first message would come again without it.
func TestKeyBatchComesAgainFromItsFirstUnconfirmedMessage(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		h := nodetest.New(t)
		for queue, last := range map[string]error{"ack": nil, "nack": errors.New("busy"), "reject": &client.Reject{}} {
			declare(t, h, queue, orderedQueue, batchGroup)
			sendKeyed(t, h, queue, 4, "a")
			ackLeft, batchRan := make(chan struct{}), make(chan struct{})
			var acks atomic.Int32
			c := open(t, proxied(t, h, func(r *http.Request) *http.Response {
				if !strings.HasSuffix(r.URL.Path, "/Ack") || acks.Add(1) > 1 {
					return withoutStreams(r)
				}
				close(ackLeft)
				<-batchRan
				return &http.Response{StatusCode: http.StatusNotFound, ProtoMajor: 2, Body: http.NoBody, Request: r}
			}))
			runs, n := make(chan string, 100), 0
			o := client.ConsumeOptions{KeyBatches: true, MaxInFlight: 8, Lease: time.Second, Wait: 50 * time.Millisecond}
			o.OnSettled = func(*client.Delivery, client.Settled) {}
			stop := work(h, c, queue, o, func(_ context.Context, d *client.Delivery) error {
				runs <- fmt.Sprintf("%s.%d", d.Body, d.Attempt)
				switch n++; n {
				case 2:
					<-ackLeft
				case 4:
					close(batchRan)
					return last
				}
				return nil
			})
			for _, want := range strings.Fields("1.1 2.1 3.1 4.1 1.2 2.1 3.1 4.1") {
				require.Equal(t, want, next(t, runs), "%s: message.attempt", queue)
			}
			stop()
		}
	})
}

func TestKeyBatchesLeaveNoHandlerIdle(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		h := nodetest.New(t)
		for queue, edit := range map[string]func(*http.Request) *http.Response{"a": unchanged, "b": withoutStreams} {
			declare(t, h, queue, orderedQueue, batchGroup)
			sendKeyed(t, h, queue, 20, "a", "b", "c", "d")
			began := make(chan struct{}, 100)
			o := client.ConsumeOptions{KeyBatches: true, Concurrency: 4, MaxInFlight: 16, Wait: 50 * time.Millisecond}
			held, finish := context.WithCancel(t.Context())
			stop := work(h, open(t, proxied(t, h, edit)), queue, o, func(context.Context, *client.Delivery) error {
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
	})
}

// Consumers stop in the middle of batches, in several partitions. A clean stop repeats nothing.
func TestKeyBatchesGoOnAtTheNextConsumer(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		const each = 300
		keys := []string{"a", "b", "c", "d", "e"}
		h := nodetest.New(t)
		declare(t, h, "q", client.QueueSpec{KeyOrder: true, Partitions: 3}, batchGroup)
		sendKeyed(t, h, "q", each, keys...)
		var mu sync.Mutex
		last, left := map[string]int{}, each*len(keys)
		for left > 0 {
			enough, stopAt := make(chan struct{}), max(left-170, 0)
			o := client.ConsumeOptions{KeyBatches: true, Concurrency: 3}
			stop := work(h, h.Client, "q", o, func(_ context.Context, d *client.Delivery) error {
				mu.Lock()
				defer mu.Unlock()
				last[string(d.Key)]++
				assert.Equal(t, fmt.Sprint(last[string(d.Key)], ".1"), fmt.Sprintf("%s.%d", d.Body, d.Attempt))
				if left--; left == stopAt {
					close(enough)
				}
				return nil
			})
			next(t, enough)
			stop()
		}
	})
}
