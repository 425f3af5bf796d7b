//go:build linux

package measure

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// idDigits begin each body of a tally. Noise follows, which the store cannot compress.
const idDigits = 16

// tally is the account of one kind of messages in a steady run. It keeps only the messages that have not ended, and
// those are at most window. Everything else about a message follows from its id. Safe for concurrent use.
type tally struct {
	name        string
	seed        uint64
	least, most int // bytes of a body
	noise       []byte
	window      chan struct{} // a token for each open message

	mu                   sync.Mutex
	open                 map[uint64]struct{}
	last                 uint64
	bytes, ended, doubly uint64
}

func newTally(name string, seed uint64, least, most, window int) *tally {
	a := &tally{
		name: name, seed: seed, least: least, most: most, noise: make([]byte, 2*most+1<<20),
		window: make(chan struct{}, window), open: map[uint64]struct{}{},
	}
	_, _ = rand.NewChaCha8([32]byte{}).Read(a.noise)
	return a
}

// asText makes the bodies fit for SQS.
func (a *tally) asText() *tally {
	for i, b := range a.noise {
		a.noise[i] = 'a' + b%26
	}
	return a
}

// draw returns a number below n that is the same for each call with the message and the purpose.
func (a *tally) draw(id uint64, purpose byte, n int) int {
	return rand.New(rand.NewPCG(a.seed+uint64(purpose), id*0x9e3779b97f4a7c15)).IntN(n)
}

func (a *tally) noiseOf(id uint64) []byte {
	return a.noise[a.draw(id, 'o', len(a.noise)-a.most):][:a.least+a.draw(id, 's', a.most-a.least+1)-idDigits]
}

// begin opens a new message. It waits while the window is full, and returns no body if ctx ends first.
func (a *tally) begin(ctx context.Context) (id uint64, body []byte) {
	select {
	case a.window <- struct{}{}:
	case <-ctx.Done():
		return 0, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last++
	a.open[a.last] = struct{}{}
	body = append(fmt.Appendf(nil, "%0*x", idDigits, a.last), a.noiseOf(a.last)...)
	a.bytes += uint64(len(body))
	return a.last, body
}

// read returns the id of a body that begin has made.
func (a *tally) read(body []byte) (uint64, error) {
	id, err := strconv.ParseUint(string(body[:min(len(body), idDigits)]), 16, 64)
	a.mu.Lock()
	last := a.last
	a.mu.Unlock()
	if err != nil || id > last || len(body) < idDigits || !bytes.Equal(body[idDigits:], a.noiseOf(id)) {
		return 0, fmt.Errorf("%s: a body of %d bytes was never published: %.32q", a.name, len(body), body)
	}
	return id, nil
}

// end notes that a message has come to its last consumer. After a restart a message may come twice.
func (a *tally) end(id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, open := a.open[id]; !open {
		a.doubly++
		return
	}
	delete(a.open, id)
	a.ended++
	<-a.window
}

// settled returns an error while a message has not ended.
func (a *tally) settled() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if ids := slices.Sorted(maps.Keys(a.open)); len(ids) > 0 {
		return fmt.Errorf("%s: %d messages are missing, first %v", a.name, len(ids), ids[:min(len(ids), 10)])
	}
	return nil
}

func (a *tally) totals() (ended, doubly, bytes uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.ended, a.doubly, a.bytes
}

func TestTallyFindsBreaches(t *testing.T) {
	a := newTally("q", 1, 20, 100, 2)
	first, body := a.begin(t.Context())
	second, _ := a.begin(t.Context())
	id, err := a.read(body)
	require.NoError(t, err)
	require.Equal(t, first, id)
	_, err = a.read(body[:len(body)-1])
	require.Error(t, err)

	a.end(first)
	a.end(first)
	require.ErrorContains(t, a.settled(), "1 messages are missing, first [2]")
	a.end(second)
	require.NoError(t, a.settled())
	require.Empty(t, a.window)
}
