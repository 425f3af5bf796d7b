package auditlog

import (
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/tierq/tierq/node/api"
)

const (
	// A budget allows refusalBurst records at once, and then one every refusalEvery.
	refusalBurst = 10
	refusalEvery = 10 * time.Second
	// maxBudgets bounds the callers that have budgets of their own.
	maxBudgets = 1000
)

// budgetKey keeps a caller's refused acts apart from its other refusals, and from those of all other callers. Callers
// without a valid token count as one caller.
type budgetKey struct {
	caller api.Identity
	act    bool
	// shared marks the budgets of the callers beyond maxBudgets.
	shared bool
}

type budget struct {
	*rate.Limiter
	// While timer is not nil, last waits for its turn, and stands for last.Skipped earlier refusals.
	timer *time.Timer
	last  api.TrailRecord
}

// refusals limits the rate of the records of refusals. It is safe for concurrent use.
type refusals struct {
	write func(record api.TrailRecord, act bool) // must not wait

	mu      sync.Mutex
	budgets map[budgetKey]*budget
}

// add writes a record now, or when its budget has room. A later refusal of the same budget then takes its place.
func (r *refusals) add(record api.TrailRecord, act bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch b := r.budgetLocked(budgetKey{caller: record.Caller, act: act}); {
	case b.timer != nil:
		record.Skipped = b.last.Skipped + 1
		b.last = record
	case b.Allow():
		r.write(record, act)
	default:
		b.last = record
		b.timer = time.AfterFunc(b.Reserve().Delay(), func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.flushLocked(b, act)
		})
	}
}

func (r *refusals) budgetLocked(key budgetKey) *budget {
	if r.budgets[key] == nil && len(r.budgets) >= maxBudgets {
		maps.DeleteFunc(r.budgets, func(_ budgetKey, b *budget) bool {
			return b.timer == nil && b.Tokens() >= refusalBurst
		})
		if len(r.budgets) >= maxBudgets {
			key = budgetKey{act: key.act, shared: true}
		}
	}
	if r.budgets[key] == nil {
		r.budgets[key] = &budget{Limiter: rate.NewLimiter(rate.Every(refusalEvery), refusalBurst)}
	}
	return r.budgets[key]
}

func (r *refusals) flushLocked(b *budget, act bool) {
	if b.timer != nil {
		b.timer.Stop()
		b.timer = nil
		r.write(b.last, act)
	}
}

// flush writes the records that wait for their turn.
func (r *refusals) flush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, b := range r.budgets {
		r.flushLocked(b, key.act)
	}
}
