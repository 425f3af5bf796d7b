package swarm

import (
	"context"
	"time"

	"github.com/tierq/tierq/internal/ctxtime"
)

// spend waits until the rate allows some bytes. Callers take turns, and beat is called while a wait lasts.
func (p *pacer) spend(ctx context.Context, bytes uint64, beat func() error) error {
	for bytes > 0 {
		step := min(bytes, stepBytes)
		bytes -= step
		for wait := p.limiter.ReserveN(time.Now(), int(step)).Delay(); wait > 0; wait -= beatEvery {
			if ctxtime.Sleep(ctx, min(wait, beatEvery)) != nil {
				return context.Cause(ctx)
			}
			if wait >= beatEvery || bytes > 0 {
				if err := beat(); err != nil {
					return err
				}
			}
		}
	}
	return context.Cause(ctx)
}

// pace returns a Pace for one goroutine, which spends a byte for every discount bytes and calls beat at each step.
func (p *pacer) pace(ctx context.Context, discount int, beat func() error) Pace {
	owed := 0
	return func(bytes int) error {
		if owed += max(bytes, leastCostBytes); owed < stepBytes {
			return beat()
		}
		bytes, owed = owed, 0
		if err := p.spend(ctx, uint64(bytes/discount), beat); err != nil {
			return err
		}
		return beat()
	}
}
