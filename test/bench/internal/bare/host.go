package bare

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	_ "net/http/pprof" // for the flag -profiles
	"os"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// The ways in which a host replicates.
const (
	Floor  = "floor"
	Engine = "engine"
)

const (
	// These three are TierQ's.
	pipelineDepth = 4
	fillFrames    = 512
	fillBytes     = 256 << 10

	// crowd is the number of connections from which small batches wait for the beat.
	crowd = 100
	beat  = 20 * time.Millisecond
	// earlyBytes bounds the messages that a queue keeps for a consumer that has not subscribed yet.
	earlyBytes = 256 << 10
)

// replicator makes batches durable on two hosts.
type replicator interface {
	// open drops the queues of the last row, and returns when this host serves its part of n new queues.
	open(n int) error
	// group says which queues share their batches.
	group(queue byte) byte
	// propose calls done when data is durable. It may wait for the disk if alone is set.
	propose(group byte, data []byte, alone bool, done func())
}

// Serve runs one host until the process ends. args are Floor or Engine, the host's number from 0, its directory, its
// addresses for clients and for metrics, and the three addresses at which the hosts reach each other.
func Serve(args []string) error {
	if len(args) != 5+Hosts {
		return fmt.Errorf("a bare host takes %d arguments", 5+Hosts)
	}
	kind, dir, api, admin, peers := args[0], args[2], args[3], args[4], args[5:]
	id, err := strconv.Atoi(args[1])
	if err = errors.Join(err, os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	heapFloor := make([]byte, 48<<20) // as TierQ's
	defer runtime.KeepAlive(heapFloor)
	received := promauto.NewCounter(prometheus.CounterOpts{Name: "dragonboat_transport_received_message_total"})
	h := &host{}
	if kind == Engine {
		h.replicator, err = startEngine(id, dir, peers, received)
	} else {
		h.replicator, err = startFloor(id, dir, peers, received)
	}
	if err != nil {
		return err
	}
	http.Handle("/metrics", promhttp.Handler())
	go func() { check(http.ListenAndServe(admin, nil)) }()
	l, err := net.Listen("tcp", api)
	for err == nil {
		var c net.Conn
		if c, err = l.Accept(); err == nil {
			go h.serve(&caller{Conn: c})
		}
	}
	return err
}

// check ends the process after an error. The benchmark then reports the row as failed.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

type host struct {
	replicator
	callers atomic.Int64
	groups  [256]group

	mu        sync.Mutex // also guards caller.out
	consumers [256]*caller
	early     [256][]byte
}

// caller is a client's connection.
type caller struct {
	net.Conn
	out []byte
}

// group gathers the frames of the next batch.
type group struct {
	mu       sync.Mutex
	data     []byte
	frames   int
	waiters  []waiter
	inFlight int
	armed    bool // waits for the beat
}

// waiter is a run of publishes of one caller to one queue.
type waiter struct {
	*caller
	queue byte
	n     uint16
}

func (h *host) serve(c *caller) {
	h.callers.Add(1)
	defer h.callers.Add(-1)
	defer c.Close()
	const small, large = 4 << 10, 256 << 10
	r, touched := bufio.NewReaderSize(c, small), map[byte]bool{}
	for {
		f, err := peekFrame(r)
		if err != nil {
			return
		}
		full := false
		switch f.kind() {
		case kindOpen:
			h.reopen(c, int(f.queue()))
		case kindSubscribe:
			h.subscribe(c, f.queue())
		default:
			id := h.group(f.queue())
			touched[id], full = true, h.add(id, c, f)
		}
		_, _ = r.Discard(len(f)) // The frame is buffered.
		if r.Size() == small && r.Buffered() > small/2 {
			r = bufio.NewReaderSize(io.MultiReader(io.LimitReader(r, int64(r.Buffered())), c), large)
		} else if r.Buffered() == 0 || full {
			for id := range touched {
				h.pump(id)
			}
			clear(touched)
		}
	}
}

func (h *host) reopen(c *caller, queues int) {
	check(h.open(queues))
	h.mu.Lock()
	h.consumers, h.early = [256]*caller{}, [256][]byte{}
	h.mu.Unlock()
	h.answer(nil, []waiter{{c, 0, 1}})
}

func (h *host) subscribe(c *caller, queue byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, _ = c.Write(h.early[queue]) // The connection's reader sees an error too.
	h.consumers[queue], h.early[queue] = c, nil
}

// add puts a frame into a group's next batch, and reports whether that batch is full.
func (h *host) add(id byte, c *caller, f frame) (full bool) {
	g := &h.groups[id]
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.data) == 0 && !g.armed && h.callers.Load() >= crowd {
		g.armed = true
		time.AfterFunc(beat-time.Duration(time.Now().UnixNano())%beat, func() {
			g.mu.Lock()
			g.armed = false
			g.mu.Unlock()
			h.pump(id)
		})
	}
	g.data = append(g.data, f...)
	g.frames++
	switch last := len(g.waiters) - 1; {
	case f.kind() != kindPublish:
	case last >= 0 && g.waiters[last].caller == c && g.waiters[last].queue == f.queue():
		g.waiters[last].n++
	default:
		g.waiters = append(g.waiters, waiter{c, f.queue(), 1})
	}
	return g.fullLocked()
}

func (g *group) fullLocked() bool { return g.frames >= fillFrames || len(g.data) >= fillBytes }

// pump proposes a group's batch if nothing is in flight or the batch is full.
func (h *host) pump(id byte) {
	g := &h.groups[id]
	g.mu.Lock()
	if len(g.data) == 0 || g.inFlight >= pipelineDepth || (g.inFlight > 0 || g.armed) && !g.fullLocked() {
		g.mu.Unlock()
		return
	}
	data, waiters, alone := g.data, g.waiters, g.frames == 1
	g.data, g.waiters, g.frames = make([]byte, 0, len(data)+len(data)/8), nil, 0
	g.inFlight++
	g.mu.Unlock()
	h.propose(id, data, alone, func() {
		h.answer(data, waiters)
		g.mu.Lock()
		g.inFlight--
		more := len(g.data) > 0
		g.mu.Unlock()
		if more {
			go h.pump(id)
		}
	})
}

// answer confirms and delivers a batch, with one write to each connection.
func (h *host) answer(data []byte, waiters []waiter) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var touched []*caller
	send := func(c *caller, f []byte) {
		if len(c.out) == 0 {
			touched = append(touched, c)
		}
		c.out = append(c.out, f...)
	}
	for _, w := range waiters {
		send(w.caller, []byte{2, 0, kindConfirm, w.queue, byte(w.n), byte(w.n >> 8)})
	}
	for len(data) > 0 {
		f := frame(data[:frameSize(data)])
		data = data[len(f):]
		switch q := f.queue(); {
		case f.kind() != kindPublish:
		case h.consumers[q] != nil:
			send(h.consumers[q], f)
		case len(h.early[q]) < earlyBytes:
			h.early[q] = append(h.early[q], f...)
		}
	}
	for _, c := range touched {
		_, _ = c.Write(c.out) // The connection's reader sees an error too.
		c.out = c.out[:0]
	}
}
