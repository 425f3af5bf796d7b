package swarm

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/tierq/tierq/internal/ctxtime"
)

const (
	// stepBytes is how much is read between two waits.
	stepBytes = 256 << 10
	// leastCostBytes is what a short pair counts as, so that the rate bounds the CPU too.
	leastCostBytes = 128
)

// pacer shares one rate among reads. The read of the lowest rank gets all of the rate.
//
// The smallest state is read first, and scrubs come last. All hosts then choose the same order, and a large state
// delays no small state.
type pacer struct {
	limiter *rate.Limiter
	total   atomic.Uint64

	mu    sync.Mutex
	reads []*pacedRead // by rank, then by age
}

func newPacer(bytesPerSecond int64) *pacer {
	return &pacer{limiter: rate.NewLimiter(rate.Limit(bytesPerSecond), stepBytes)}
}

type pacedRead struct {
	rank uint64
	done chan struct{}
}

// run calls read with a Pace, which fails with the cause of ctx.
func (p *pacer) run(ctx context.Context, rank uint64, read func(Pace) error) error {
	r := p.begin(rank)
	defer p.end(r)
	owed := 0
	err := read(func(bytes int) error {
		p.total.Add(uint64(bytes))
		for owed += max(bytes, leastCostBytes); owed >= stepBytes; owed -= stepBytes {
			if !p.awaitTurn(ctx, r) || !p.pay(ctx, stepBytes) {
				return context.Cause(ctx)
			}
		}
		return nil
	})
	if err == nil {
		p.pay(ctx, owed)
	}
	return err
}

// pay differs from Limiter.WaitN, which fails ahead of a deadline and so would hide the deadline's cause.
func (p *pacer) pay(ctx context.Context, bytes int) bool {
	return ctxtime.Sleep(ctx, p.limiter.ReserveN(time.Now(), bytes).Delay()) == nil
}

func (p *pacer) begin(rank uint64) *pacedRead {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := slices.IndexFunc(p.reads, func(r *pacedRead) bool { return r.rank > rank })
	if at < 0 {
		at = len(p.reads)
	}
	r := &pacedRead{rank, make(chan struct{})}
	p.reads = slices.Insert(p.reads, at, r)
	return r
}

func (p *pacer) end(r *pacedRead) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reads = slices.DeleteFunc(p.reads, func(other *pacedRead) bool { return other == r })
	close(r.done)
}

func (p *pacer) awaitTurn(ctx context.Context, r *pacedRead) bool {
	for {
		p.mu.Lock()
		first := p.reads[0]
		p.mu.Unlock()
		if first == r {
			return true
		}
		select {
		case <-first.done:
		case <-ctx.Done():
			return false
		}
	}
}
