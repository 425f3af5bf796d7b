//go:build linux

package account

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// Fickle returns a decision for Consume that nacks one message of 20 and rejects one of 200.
func Fickle(seed uint64) func(*client.Delivery) (Ending, error) {
	var mu sync.Mutex
	r := rand.New(rand.NewPCG(seed, 2))
	return func(*client.Delivery) (Ending, error) {
		mu.Lock()
		n := r.IntN(200)
		mu.Unlock()
		switch {
		case n == 0:
			return Rejected, &client.Reject{Reason: "the test rejects one of 200"}
		case n <= 10:
			return Nacked, errors.New("the test nacks one of 20")
		}
		return Acked, nil
	}
}

// NoteDeadLetters notes all dead letters of a group in the account.
func NoteDeadLetters(t *testing.T, c *client.Client, a *Account, queue, group string) {
	t.Helper()
	for from := uint64(0); ; {
		dead, next, err := c.ListDeadLetters(context.Background(), queue, group, from, 1000)
		require.NoError(t, err)
		for _, d := range dead {
			a.deadLetter(d.Body)
		}
		if next == 0 {
			return
		}
		from = next
	}
}

// Consume runs n consumers of a group, each with a client of its own, until the returned function is called. The
// function decide says how a message ends. If it is nil, all messages are acked.
func Consume(f *rig.Fleet, a *Account, queue, group string, n int,
	decide func(*client.Delivery) (Ending, error)) func() {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for i := range n {
		c := f.Client(client.Options{})
		running.Add(1)
		go func() {
			defer running.Done()
			l := &loop{a: a, decide: decide, as: map[string]settling{}}
			err := c.Consume(ctx, queue, group, l.handle, client.ConsumeOptions{
				Concurrency: 4, MaxInFlight: 256, Consumer: fmt.Sprintf("consumer-%d", i+1), OnSettled: l.settled,
				DrainTimeout: 5 * time.Second, AckTimeout: 10 * time.Second,
			})
			if err != nil {
				f.T.Errorf("consumer %d ended: %v", i+1, err)
			}
		}()
	}
	stop := sync.OnceFunc(func() {
		cancel()
		running.Wait()
	})
	f.T.Cleanup(stop)
	return stop
}

// loop connects one consumer with the books.
type loop struct {
	a      *Account
	decide func(*client.Delivery) (Ending, error)

	mu sync.Mutex
	as map[string]settling // by receipt
}

type settling struct {
	turn Turn
	want Ending
}

func (l *loop) handle(_ context.Context, d *client.Delivery) error {
	n := l.a.Received(d, time.Now())
	var err error
	want := Acked
	if l.decide != nil {
		want, err = l.decide(d)
	}
	l.a.Settling(n)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.as[d.Receipt] = settling{n, want}
	return err
}

func (l *loop) settled(d *client.Delivery, s client.Settled) {
	l.mu.Lock()
	as, ok := l.as[d.Receipt]
	delete(l.as, d.Receipt)
	l.mu.Unlock()
	switch {
	case !ok:
	case s.Err == nil && s.Already && l.a.settledLater(as.turn):
		l.a.Settled(as.turn, AckRefused, nil) // An ack across homes of a finished message is OK, and changes nothing.
	default:
		l.a.SettledByConsume(as.turn, as.want, s.Err)
	}
}
