package home

import (
	"container/list"
	"sync"
	"sync/atomic"
)

// Budget bounds what all homes of a host keep in memory for single messages. Each tenant has an Account in the budget,
// and each ledger a share of its tenant's account. Safe for concurrent use.
//
// No hand-out takes the leases above a limit. Recorded leases that a new ledger finds are honoured regardless, and
// count. Groups that wait for leases get them in order of arrival, so a busy group cannot keep the quota to itself.
// The same limits also bound the messages that ledgers track without a lease: see pressure.
//
// Locks: a group's mu, then the budget's mu, then a keeper's mu.
type Budget struct {
	mu      sync.Mutex
	host    tally
	waiting list.List // of *Account: those with waiting shares, in the order of their turns
}

// Account is one tenant's part of a Budget.
type Account struct {
	// Tenant is named in refusals. Set it before the account is used.
	Tenant string

	budget *Budget
	tally
	waiting list.List // of *share
	turn    *list.Element
}

// tally is written under the budget's mu, and may be read without.
type tally struct{ limit, leases, tracked atomic.Int64 }

func (t *tally) room() int { return int(max(t.limit.Load()-t.leases.Load(), 0)) }

// NewBudget returns the budget of a host that holds at most maxLeases.
func NewBudget(maxLeases int) *Budget {
	b := new(Budget)
	b.host.limit.Store(int64(maxLeases))
	return b
}

// Leases counts the leases of all accounts.
func (b *Budget) Leases() int { return int(b.host.leases.Load()) }

// NewAccount adds a tenant. An account needs no closing.
func (b *Budget) NewAccount(maxLeases int) *Account {
	a := &Account{budget: b}
	a.limit.Store(int64(maxLeases))
	return a
}

// SetLimit changes the tenant's quota. Leases above a lowered quota last until they end.
func (a *Account) SetLimit(maxLeases int) {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.limit.Store(int64(maxLeases))
	a.budget.dealLocked()
}

// Leases counts the tenant's leases.
func (a *Account) Leases() int { return int(a.leases.Load()) }

// Tracked counts the messages that the tenant's ledgers keep in memory, leased or not.
func (a *Account) Tracked() int { return int(a.tracked.Load()) }

func (a *Account) free() int { return min(a.room(), a.budget.host.room()) }

// dealLocked gives free leases to waiting shares. Tenants take turns.
func (b *Budget) dealLocked() {
	for at := b.waiting.Front(); at != nil && b.host.room() > 0; {
		a := at.Value.(*Account)
		if a.free() == 0 {
			at = at.Next()
			continue
		}
		b.waiting.MoveToBack(at)
		s := a.waiting.Front().Value.(*share)
		s.leaveLocked()
		s.chargeLocked(s.leases, min(s.wants, a.free()))
		s.wake()
		at = b.waiting.Front()
	}
}

// share is one ledger's part of an account. The ledger reports totals, never differences, so a missed report cannot
// leak. A nil share has no bounds. Call the methods under the group's mu.
type share struct {
	account *Account
	wake    func() // must not block

	// Guarded by the budget's mu.
	leases  int
	credit  int // dealt while the share waited, and counted as leases
	wants   int
	place   *list.Element
	tracked int // written under the group's mu too
}

func (s *share) chargeLocked(leases, credit int) {
	more := int64(leases + credit - s.leases - s.credit)
	s.leases, s.credit = leases, credit
	s.account.leases.Add(more)
	s.account.budget.host.leases.Add(more)
}

func (s *share) leaveLocked() {
	if s.place == nil {
		return
	}
	a := s.account
	a.waiting.Remove(s.place)
	if s.place = nil; a.waiting.Len() == 0 {
		a.budget.waiting.Remove(a.turn)
	}
}

// acquire returns how many leases, up to want, a ledger may add to those it holds. After 0 the share waits in line.
func (s *share) acquire(held, want int) int {
	if s == nil {
		return want
	}
	a, b := s.account, s.account.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	s.chargeLocked(held, s.credit)
	b.dealLocked()
	got := min(want, s.credit+a.free())
	s.chargeLocked(held+got, max(s.credit-got, 0))
	if got == 0 && s.place == nil {
		if a.waiting.Len() == 0 {
			a.turn = b.waiting.PushBack(a)
		}
		s.wants, s.place = want, a.waiting.PushBack(s)
	}
	return got
}

// report sets what the ledger holds. Unless the ledger still waits, the share gives up its place and its credit.
func (s *share) report(leases, tracked int, waits bool) {
	if s == nil {
		return
	}
	b := s.account.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	s.account.tracked.Add(int64(tracked - s.tracked))
	b.host.tracked.Add(int64(tracked - s.tracked))
	s.tracked = tracked
	credit := s.credit
	if !waits {
		s.leaveLocked()
		credit = 0
	}
	s.chargeLocked(leases, credit)
	b.dealLocked()
}

// pressure says how many messages the ledgers of a tenant or of the host track, compared with the limit of leases.
type pressure uint8

const (
	relaxed   pressure = iota
	tight              // the limit: ledgers read short pages, and idle ledgers forget what is not leased
	exhausted          // twice the limit: a ledger reads only while it tracks less than a short page
)

func (t *tally) pressure(unreported int) pressure {
	// A small quota of leases still leaves room to look past a blocked key.
	return pressure(min((t.tracked.Load()+int64(unreported))/max(t.limit.Load(), lookAheadKeyed), int64(exhausted)))
}

func (s *share) pressure(tracked int) pressure {
	if s == nil {
		return relaxed
	}
	return max(s.account.pressure(tracked-s.tracked), s.account.budget.host.pressure(tracked-s.tracked))
}
