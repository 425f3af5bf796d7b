package home

import (
	"time"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue/code"
)

// quotaPatience is how long receives wait at the lease quota before they are refused. Acks that are under way free
// leases sooner than that.
const quotaPatience = 250 * time.Millisecond

// charge gives a new ledger its share, if the keeper has a budget.
func (g *group) charge(l *Ledger) {
	if g.k.o.Account != nil {
		l.share = &share{account: g.k.o.Account(), wake: func() { g.k.spawn(g.tick) }}
	}
}

// starved reports whether receives wait for the lease quota.
func (g *group) starved() bool { return g.why == overQuota && g.waiters.n > 0 }

// refuseStarved answers the receives that have waited long enough for the quota, and returns when to look again.
func (g *group) refuseStarved(now time.Duration) (again time.Duration) {
	if !g.starved() || g.waiters.n == g.waiters.patient {
		g.refuseAt = 0
		return never
	}
	if g.refuseAt == 0 {
		g.refuseAt = now + quotaPatience
	}
	if now < g.refuseAt {
		return g.refuseAt
	}
	for w := g.waiters.first; w != nil; {
		next := w.next
		if !w.patient {
			g.dismiss(w)
		}
		w = next
	}
	g.refuseAt = 0
	return never
}

func (a *Account) raise() string {
	return advice.RaiseQuota(a.Tenant, "max-leases", uint64(a.limit.Load()), uint64(a.Leases()+1))
}

// refusal names the limit that leaves the least room.
func (a *Account) refusal() error {
	e := code.New(code.ConsumerLimit, "the tenant may hold %d leases on each host: ack or release messages, "+
		"or raise the quota with %s", a.limit.Load(), a.raise())
	if host := &a.budget.host; host.room() < a.room() || host.limit.Load() <= a.limit.Load() {
		e = code.New(code.ConsumerLimit, "this host may hold %d leases: ack or release messages, "+
			"or raise bounds.max_leases in the host's configuration", host.limit.Load())
	}
	e.RetryAfterMs = uint32(quotaPatience.Milliseconds())
	return e
}
