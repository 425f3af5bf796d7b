//go:build linux

package measure

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

// noise does not compress. Each body is a stretch of it behind the message's number.
var noise = func() []byte {
	b := make([]byte, 24<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

// ledger knows which confirmed messages no consumer has had. It keeps no bodies, because the loads have gigabytes.
type ledger struct {
	last, storedBytes atomic.Int64

	mu                   sync.Mutex
	confirmed, delivered map[uint64]bool
}

func newLedger() *ledger { return &ledger{confirmed: map[uint64]bool{}, delivered: map[uint64]bool{}} }

func stretchOf(id uint64, size int) []byte { return noise[id*4099%(7<<20):][:size-8] }

func (l *ledger) newBody(size int) []byte {
	id := uint64(l.last.Add(1))
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, size), id), stretchOf(id, size)...)
}

func (l *ledger) confirm(body []byte) {
	l.storedBytes.Add(int64(len(body)))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed[binary.BigEndian.Uint64(body)] = true
}

// deliver counts a body only if it is whole.
func (l *ledger) deliver(body []byte) {
	if id := binary.BigEndian.Uint64(body); bytes.Equal(body[8:], stretchOf(id, len(body))) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.delivered[id] = true
	}
}

func (l *ledger) missing() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.confirmed {
		if !l.delivered[id] {
			n++
		}
	}
	return n
}

// loudClient is a Go client with the default options, on a lean connection or on HTTP/2 in turn.
func (f *smallFleet) loudClient() *client.Client {
	return f.Client(client.Options{
		OnPublishRefused: func(_ string, e *code.Error) { f.refused("loud", e.Code, e.Error()) },
	})
}

// publish sends bodies in one call, and confirms those that were stored.
func (f *smallFleet) publish(ctx context.Context, c *client.Client, queue string, messages, size int) {
	batch := make([]client.Message, messages)
	for i := range batch {
		batch[i].Body = f.ledger.newBody(size)
	}
	results, err := c.Publish(ctx, queue, batch...)
	if e := code.Of(err); e != nil && ctx.Err() == nil && e.Code != code.DeadlineExceeded {
		f.refused("loud", e.Code, e.Error())
	}
	for i, r := range results {
		if r.Err == nil {
			f.ledger.confirm(batch[i].Body)
		}
	}
}

// producers publish bodies of a size, each with a client of its own, and each one message at a time.
func (f *smallFleet) producers(n, size int, queue string) (stop func()) {
	return beside(func(ctx context.Context, run *sync.WaitGroup) {
		for range n {
			c := f.loudClient()
			run.Go(func() {
				for ctx.Err() == nil {
					f.publish(ctx, c, queue, 1, size)
				}
			})
		}
	})
}

// fill stores so many MiB in bodies of a size, evenly among the queues.
func (f *smallFleet) fill(mebibytes, size int, queues ...string) {
	end, deadline := f.ledger.storedBytes.Load()+int64(mebibytes)<<20, time.Now().Add(10*time.Minute)
	var run sync.WaitGroup
	for i := range 8 {
		c := f.loudClient()
		run.Go(func() {
			for f.ledger.storedBytes.Load() < end && time.Now().Before(deadline) {
				f.publish(f.T.Context(), c, queues[i%len(queues)], max(512<<10/size, 1), size)
			}
		})
	}
	run.Wait()
	require.GreaterOrEqual(f.T, f.ledger.storedBytes.Load(), end)
}

// workers take turns among Consume, Receive and plain HTTP.
func (f *smallFleet) workers(n int, queues ...string) (stop func()) {
	return beside(func(ctx context.Context, run *sync.WaitGroup) {
		for i := range n {
			queue := queues[i/3%len(queues)]
			if i%3 == 2 {
				run.Go(func() { f.workByHTTP(ctx, f.Full()[i%2], queue, 0) })
				continue
			}
			c := f.Client(client.Options{})
			run.Go(func() {
				for ctx.Err() == nil && i%3 == 0 {
					_ = c.Consume(ctx, queue, "g", func(_ context.Context, d *client.Delivery) error {
						f.ledger.deliver(d.Body)
						return nil
					}, client.ConsumeOptions{})
				}
				for ctx.Err() == nil {
					f.workByReceive(ctx, c, queue)
				}
			})
		}
	})
}

func (f *smallFleet) workByReceive(ctx context.Context, c *client.Client, queue string) {
	got, _ := c.Receive(ctx, queue, "g", client.ReceiveOptions{Max: 100})
	var receipts []string
	for _, d := range got {
		f.ledger.deliver(d.Body)
		receipts = append(receipts, d.Receipt)
	}
	if len(receipts) > 0 {
		_, _ = c.Ack(ctx, queue, "g", receipts...) // A message without an ack comes again.
	}
}

// slowBytesPerSecond is 2.4 Mbit/s.
const slowBytesPerSecond = 300_000

// slowClients receive from the queues, and publish to them, over slow links.
func (f *smallFleet) slowClients(each int, queues ...string) (stop func()) {
	return beside(func(ctx context.Context, run *sync.WaitGroup) {
		for i := range each * len(queues) {
			h, queue := f.Full()[i%2], queues[i/each]
			run.Go(func() { f.workByHTTP(ctx, h, queue, slowBytesPerSecond) })
			run.Go(func() {
				for link := newLink(slowBytesPerSecond); ctx.Err() == nil; {
					if body := f.ledger.newBody(1 << 20); f.post(ctx, link, h, queue+"/messages", body, nil) {
						f.ledger.confirm(body)
					}
				}
			})
		}
	})
}

func (f *smallFleet) workByHTTP(ctx context.Context, h *rig.Host, queue string, bytesPerSecond int) {
	link := newLink(bytesPerSecond)
	defer link.CloseIdleConnections()
	for ctx.Err() == nil {
		var answer struct {
			Messages []struct {
				Receipt string
				Body    []byte `json:"body_base64"`
			}
		}
		var receipts []string
		f.post(ctx, link, h, queue+"/receive?group=g&max=100&wait=5s", nil, &answer)
		for _, m := range answer.Messages {
			f.ledger.deliver(m.Body)
			receipts = append(receipts, m.Receipt)
		}
		if len(receipts) > 0 {
			ack, _ := json.Marshal(map[string]any{"receipts": receipts})
			f.post(ctx, link, h, queue+"/ack?group=g", ack, nil)
		}
	}
}

// post reports whether a call has succeeded. It pauses after a failure, as a user's loop would.
func (f *smallFleet) post(ctx context.Context, link *http.Client, h *rig.Host, path string, body []byte, out any) bool {
	url := fmt.Sprintf("http://%s/v1/queues/%s", h.API, path)
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if response, err := link.Do(request); err == nil {
		text, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if err == nil && response.StatusCode == http.StatusOK {
			return out == nil || json.Unmarshal(text, out) == nil
		}
		if response.StatusCode == http.StatusTooManyRequests {
			f.refused("loud", code.Backpressure, string(text))
		}
	}
	select {
	case <-ctx.Done():
	case <-time.After(time.Second):
	}
	return false
}

// newLink returns an HTTP/1.1 client with its own connections, at full speed if bytesPerSecond is 0. A slow link has a
// small window, so the kernel does not take whole answers off the host.
func newLink(bytesPerSecond int) *http.Client {
	if bytesPerSecond == 0 {
		return &http.Client{Transport: &http.Transport{}}
	}
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 64<<10)
		})
	}}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dialer.DialContext(ctx, network, address)
		return slowConn{c, time.Second / time.Duration(bytesPerSecond)}, err
	}
	return &http.Client{Transport: &http.Transport{DialContext: dial}}
}

type slowConn struct {
	net.Conn
	perByte time.Duration
}

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 32<<10)])
	<-time.After(time.Duration(n) * c.perByte)
	return n, err
}

func (c slowConn) Write(p []byte) (int, error) {
	<-time.After(time.Duration(len(p)) * c.perByte)
	return c.Conn.Write(p)
}

// drain runs workers until they have had every confirmed message.
func (f *smallFleet) drain(workers int, queues ...string) {
	defer f.workers(workers, queues...)()
	rig.Eventually(f.T, 3*time.Minute, "every confirmed message is delivered", rig.Sparingly(func() error {
		if n := f.ledger.missing(); n > 0 {
			return fmt.Errorf("%d are missing", n)
		}
		return nil
	}))
}
