package openfiles

import "sync"

// Pool is a kind of connection with its own share of a Budget.
type Pool int

const (
	// Clients are connections to the API.
	Clients Pool = iota
	// Admin are connections to the admin listener, so that metrics can be read while clients are refused.
	Admin
	// Refusals are connections that stay only to be told that their pool is full.
	Refusals
	pools
)

// Budget counts the connections of all hosts in a process against what the hosts leave of the limit. It is safe for
// concurrent use.
type Budget struct {
	limit func() int

	mu    sync.Mutex
	hosts map[any]int // the size of each host's fleet
	used  [pools]int
}

// NewBudget returns an empty budget. It asks for the limit at each use, as an operator can raise it at any time.
func NewBudget(limit func() int) *Budget { return &Budget{limit: limit, hosts: map[any]int{}} }

// Reserve keeps files for a host in a fleet of so many hosts, in place of its earlier reservation.
func (b *Budget) Reserve(host any, hosts int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hosts[host] = hosts
}

// Cancel ends a host's reservation.
func (b *Budget) Cancel(host any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.hosts, host)
}

// Take counts a connection if its pool has room.
func (b *Budget) Take(p Pool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used[p] >= b.sizeLocked(p, b.limit()) {
		return false
	}
	b.used[p]++
	return true
}

// Return ends a successful Take.
func (b *Budget) Return(p Pool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used[p]--
}

func (b *Budget) sizeLocked(p Pool, limit int) int {
	if p != Clients {
		return min(max(limit/64, 4), 256)
	}
	// The reservations are for the worst case. Under a limit too low for them a few clients are still served.
	return max(b.leftLocked(limit), limit/8)
}

func (b *Budget) leftLocked(limit int) int {
	left := limit - b.sizeLocked(Admin, limit) - b.sizeLocked(Refusals, limit)
	for _, hosts := range b.hosts {
		left -= ForHost(limit, hosts)
	}
	return left
}

// Usage is a Budget at one moment.
type Usage struct {
	Limit               int
	Clients, MaxClients int
	// Advised is the least power of two that leaves room for a thousand clients.
	Advised int
}

// Usage returns the budget's numbers.
func (b *Budget) Usage() Usage {
	b.mu.Lock()
	defer b.mu.Unlock()
	u := Usage{Limit: b.limit(), Clients: b.used[Clients], Advised: 1024}
	u.MaxClients = b.sizeLocked(Clients, u.Limit)
	for b.leftLocked(u.Advised) < 1000 {
		u.Advised *= 2
	}
	return u
}
