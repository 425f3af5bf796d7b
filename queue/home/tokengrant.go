package home

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/queue/code"
)

// A group's home in partition 0 has the one token bucket of the group's rate. It grants tokens under its home lease, as
// it would start deliveries. tokensupply.go has the side that asks.

const (
	// tokenWait is how long a request may wait for a token.
	tokenWait = 250 * time.Millisecond
	// tokenBatch is the time whose tokens travel together at a high rate.
	tokenBatch = 5 * time.Millisecond
)

// TokenRequest asks for tokens of a group's rate, and gives unused ones back. It must be served at most once.
type TokenRequest struct {
	Partition uint32
	Want      uint32
	// Wait lets the request wait a moment for its turn if the bucket is empty.
	Wait bool
	// Unused tokens came from Source.
	Unused uint32
	Source TokenSource
}

// TokenSource says whether tokens may still go back. Only the home that has granted them can interpret it.
type TokenSource struct {
	// Bucket differs for each group, epoch and configuration.
	Bucket uint64
	// ReturnBy is when the bucket would be full again. A later return would add to the burst.
	ReturnBy time.Duration
}

// TokenGrant answers a TokenRequest.
type TokenGrant struct {
	Tokens uint32
	Source TokenSource
	// NoRate says that the group has no rate in partition 0.
	NoRate bool
	// Took is the time from the request's arrival to the grant.
	Took time.Duration
	// FullIn is the time until the bucket is full.
	FullIn time.Duration
}

// tokenLine is the requests that wait for tokens. The partition whose last grant is the oldest goes first.
type tokenLine struct {
	waiting []*tokenWaiter
	grants  uint64
	last    map[uint32]uint64 // by partition: the number of its last grant
}

type tokenWaiter struct {
	TokenRequest
	arrived time.Duration
	done    bool
	grant   TokenGrant
}

// batch is how many tokens are worth a call.
func (p pace) batch() int { return max(int(min(tokenBatch, p.slack/2)/p.interval), 1) }

// GrantTokens serves a request at the group's home in partition 0. The tokens of a long rate are stored as spent before
// it returns. Errors are those of Act.
func (k *Keeper) GrantTokens(ctx context.Context, name string, r TokenRequest) (grant TokenGrant, err error) {
	w := &tokenWaiter{TokenRequest: r, arrived: k.o.Boot()}
	err = k.withLedger(ctx, name, func(g *group) error {
		l, meta := g.led, k.o.Reader.Meta()
		l.limits.place(&meta, k.o.Boot())
		g.takeBack(r.Unused, r.Source)
		err := g.awaitTokens(ctx, w)
		if err == nil && isLong(l.cfg.Limits.Rate) && w.grant.Tokens+r.Unused > 0 {
			err = g.saveLimits(ctx, 0)
			w.grant.Took = k.o.Boot() - w.arrived
		}
		if err != nil {
			g.takeBack(w.grant.Tokens, w.grant.Source)
			return err
		}
		grant = w.grant
		grant.FullIn = max(l.limits.group.fullAt-k.o.Boot(), 0)
		return nil
	})
	return grant, err
}

func (g *group) bucketID() uint64 {
	return uint64(g.id)<<44 ^ uint64(g.info.Epoch)<<22 ^ g.info.ConfigVersion
}

// takeBack returns unused tokens to the bucket, unless it is too late for that.
func (g *group) takeBack(tokens uint32, from TokenSource) {
	if now := g.k.o.Boot(); tokens > 0 && g.led != nil && from.Bucket == g.bucketID() && now < from.ReturnBy {
		g.led.limits.spendGroup(-int(tokens), now)
	}
}

// awaitTokens puts a request in line, and waits until it is answered. Without an error the ledger is still the same.
func (g *group) awaitTokens(ctx context.Context, w *tokenWaiter) error {
	if w.Want == 0 {
		return nil
	}
	l := g.led
	l.line.waiting = append(l.line.waiting, w)
	g.opening++
	defer func() { g.opening--; w.done = true }()
	return g.awaitOr(ctx, true, func() (bool, error) {
		if err := g.enter(); err != nil || g.led != l {
			return false, cmp.Or(err, g.changedMeanwhile())
		}
		return w.done, nil
	})
}

func (g *group) changedMeanwhile() error {
	return code.New(code.Unavailable, "group %q changed meanwhile: repeat the call", g.info.Name)
}

// serveTokens answers the requests that are due, and returns when to look again.
func (g *group) serveTokens(now time.Duration) (again time.Duration) {
	line := &g.led.line
	line.waiting = slices.DeleteFunc(line.waiting, func(w *tokenWaiter) bool { return w.done })
	if len(line.waiting) == 0 {
		return never
	}
	open, again := g.keepLease(now)
	if !open {
		return again
	}
	return line.serve(&g.led.limits, g.bucketID(), now)
}

// keepLease says whether deliveries may start, and renews the home lease in time.
func (g *group) keepLease(now time.Duration) (open bool, again time.Duration) {
	g.k.mu.Lock()
	gate, renew := g.term.Gate(g.k.lease, now), g.term.renewDue(g.k.lease, now)
	g.k.mu.Unlock()
	if again = never; gate == GateLease || gate == GateOpen && renew {
		again = g.k.wantRead()
	}
	return gate == GateOpen, again
}

func (q *tokenLine) serve(t *limiter, bucket uint64, now time.Duration) (again time.Duration) {
	if q.last == nil {
		q.last = map[uint32]uint64{}
	}
	slices.SortStableFunc(q.waiting, func(a, b *tokenWaiter) int {
		return cmp.Compare(q.last[a.Partition], q.last[b.Partition])
	})
	again, p := never, t.groupPace
	for _, w := range q.waiting {
		if p.interval == 0 {
			w.done, w.grant.NoRate = true, true
			continue
		}
		n, least, end := min(int(w.Want), t.group.room(p, now)), min(int(w.Want), p.batch()), w.arrived+tokenWait
		waits := w.Wait && now < end
		switch behind := again != never; {
		case behind && waits:
			again = min(again, end)
		case n < least && waits:
			again = min(end, t.opensAt()+time.Duration(least-1)*p.interval)
		case behind || n == 0:
			w.done = true
		default:
			t.spendGroup(n, now)
			q.grants++
			q.last[w.Partition], w.done = q.grants, true
			w.grant = TokenGrant{Tokens: uint32(n), Source: TokenSource{bucket, t.group.fullAt}, Took: now - w.arrived}
		}
	}
	return again
}
