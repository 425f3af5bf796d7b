//go:build linux

package account

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tierq/tierq/queue/client"
)

// PublishAt publishes evenly at a rate, in messages a second, until stop is called. Stop waits for every answer.
func PublishAt(t *testing.T, c *client.Client, a *Account, queue string, rate int) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		var answers sync.WaitGroup
		began := time.Now()
		for id := uint64(1); ; {
			select {
			case <-ctx.Done():
				answers.Wait()
				return
			case <-tick.C:
			}
			for due := uint64(time.Since(began).Seconds() * float64(rate)); id <= due; id++ {
				PublishOne(c, a, queue, id, fmt.Appendf(nil, "load %d", id), &answers)
			}
		}
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		<-done
	})
	t.Cleanup(stop)
	return stop
}

// PublishNumbered sends lines with numbers from first on and waits until every one is answered.
func PublishNumbered(c *client.Client, a *Account, queue string, first uint64, lines [][]byte) {
	var answers sync.WaitGroup
	for i, text := range lines {
		PublishOne(c, a, queue, first+uint64(i), text, &answers)
	}
	answers.Wait()
}

// PublishOne publishes a numbered message without waiting. The wait group counts the message until its answer is noted.
func PublishOne(c *client.Client, a *Account, queue string, id uint64, text []byte, answers *sync.WaitGroup) {
	body := BodyOf(id, text)
	a.Sending(id, body)
	future := c.PublishAsync(context.Background(), queue, client.Message{Body: body})
	answers.Add(1)
	go func() {
		defer answers.Done()
		p, _ := future.Wait(context.Background())
		a.Answered(id, p)
	}()
}
