package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// fake is a system without processes, for the clock of testing/synctest. It stores one message after the other, and
// then confirms and delivers it.
type fake struct {
	// each is how long a message takes.
	each time.Duration
	// fate, if set, decides on the nth message since the start; otherwise it is confirmed and delivered once.
	fate func(n int) (deliveries int, err error)
	// queues, if set, is called when a row makes its queues.
	queues   func(s *servers, n int) error
	startErr error

	starts, closes int
}

type fakePeer struct {
	*fake
	servers *servers
	waiting chan fakeMessage
	store   sync.WaitGroup
	stored  []chan []byte
	feature *feature
}

type fakeMessage struct {
	queue chan []byte
	body  []byte
	done  func(error)
}

func (f *fake) system(name string) system {
	return system{name: name, title: name, long: true, start: func(_ context.Context, s *servers) (peer, error) {
		if f.starts++; f.startErr != nil {
			return nil, f.startErr
		}
		p := &fakePeer{fake: f, servers: s, waiting: make(chan fakeMessage, 1<<14)}
		p.store.Go(p.run)
		return p, nil
	}}
}

func (p *fakePeer) run() {
	for n := 0; ; n++ {
		select {
		case <-p.servers.ctx.Done():
			return
		case m := <-p.waiting:
			if time.Sleep(p.each); p.feature == dedupIDs {
				time.Sleep(p.each)
			}
			deliveries, err := 1, error(nil)
			if p.fate != nil {
				deliveries, err = p.fate(n)
			}
			for range deliveries {
				m.queue <- m.body
			}
			m.done(err)
		}
	}
}

func (p *fakePeer) Version() string                    { return "1.0" }
func (p *fakePeer) Connect(context.Context, int) error { return nil }
func (p *fakePeer) Close()                             { p.store.Wait(); p.closes++ }

func (p *fakePeer) Use(f *feature) { p.feature = f }

func (p *fakePeer) AsyncAt(_ context.Context, queue int, body []byte, due time.Time, done func(error)) {
	time.AfterFunc(time.Until(due), func() { p.Async(context.Background(), shared, queue, body, func(error) {}) })
	done(nil)
}

func (p *fakePeer) Queues(_ context.Context, n int) error {
	p.stored = nil
	for range n {
		p.stored = append(p.stored, make(chan []byte, 1<<18/n))
	}
	if p.queues != nil {
		return p.queues(p.servers, n)
	}
	return nil
}

func (p *fakePeer) Async(_ context.Context, _, queue int, body []byte, done func(error)) {
	p.waiting <- fakeMessage{p.stored[queue], body, done}
}

func (p *fakePeer) Sync(ctx context.Context, queue int, body []byte) error {
	answer := make(chan error, 1)
	p.Async(ctx, shared, queue, body, func(err error) { answer <- err })
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *fakePeer) Consume(ctx context.Context, queue int, handle func([]byte)) error {
	for stored := p.stored[queue]; ; {
		select {
		case body := <-stored:
			handle(body)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

var errRefused = errors.New("refused")

// ran is a finished run: its report, and all that it has printed.
type ran struct {
	report
	output string
}

// runFakes runs the benchmark with flags, which have | between them.
func runFakes(t *testing.T, flags string, systems ...system) ran {
	t.Helper()
	o, err := parseOptions(strings.Split(flags, "|"), io.Discard)
	require.NoError(t, err)
	rows, err := chooseRows(o)
	require.NoError(t, err)
	var out bytes.Buffer
	b := newBench(o, t.TempDir(), newBodies(1<<18), &out)
	b.run(t.Context(), systems, rows)
	r := report{results: b.results, systems: systems, rows: rows, disk: time.Millisecond}
	r.write(&out)
	return ran{r, out.String()}
}

// first is the outcome of a system's first round in the nth row.
func (r ran) first(system string, n int) outcome { return r.rounds[cell{system, r.rows[n]}][0] }
