package route

import (
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// ProtoAccount returns an account as the API has it, or nil for nil.
func ProtoAccount(a *queue.Account) *tierqv1.GroupAccount {
	if a == nil {
		return nil
	}
	out := &tierqv1.GroupAccount{
		Ready: a.Ready, InFlight: a.InFlight, Retrying: a.Retrying, Delayed: a.Delayed, Blocked: a.Blocked,
		Dead: a.Dead, LookAheadFull: a.LookAheadFull, Estimated: a.Estimated, Throttled: a.Throttled,
		Unhandled: a.Unhandled, UnhandledSinceUnixMs: uint64(a.UnhandledSince), UnhandledReason: a.UnhandledReason,
		Suspects: a.Suspects,
	}
	for priority, n := range a.ByPriority {
		addOfPriority(out, uint32(priority), n)
	}
	return out
}

func addOfPriority(a *tierqv1.GroupAccount, priority uint32, n uint64) {
	if n == 0 {
		return
	}
	if a.ByPriority == nil {
		a.ByPriority = map[uint32]uint64{}
	}
	a.ByPriority[priority] += n
}

// FitAccount makes an account add up to the counters of a group that was read at another moment, and takes the group's
// number in flight. It returns nil for nil.
func FitAccount(a *tierqv1.GroupAccount, g *tierqv1.Group) *tierqv1.GroupAccount {
	if a == nil {
		return nil
	}
	account := queue.Account{
		Ready: a.Ready, InFlight: g.InFlight, Retrying: a.Retrying, Delayed: a.Delayed, Blocked: a.Blocked,
		LookAheadFull: a.LookAheadFull, Estimated: a.Estimated, Throttled: a.Throttled,
		Unhandled: a.Unhandled, UnhandledSince: queue.Stamp(a.UnhandledSinceUnixMs), UnhandledReason: a.UnhandledReason,
		Suspects: a.Suspects,
	}
	for priority := range account.ByPriority {
		account.ByPriority[priority] = a.ByPriority[uint32(priority)]
	}
	return ProtoAccount(new(account.Fit(g.Unfinished, g.Dead)))
}

// SumAccounts adds the accounts of several partitions. The sum is nil if a part has none.
func SumAccounts[Part interface{ GetAccount() *tierqv1.GroupAccount }](parts []Part) *tierqv1.GroupAccount {
	sum := &tierqv1.GroupAccount{}
	for _, part := range parts {
		a := part.GetAccount()
		if a == nil {
			return nil
		}
		sum.Ready += a.Ready
		sum.InFlight += a.InFlight
		sum.Retrying += a.Retrying
		sum.Delayed += a.Delayed
		sum.Blocked += a.Blocked
		sum.Dead += a.Dead
		sum.Throttled += a.Throttled
		sum.Suspects += a.Suspects
		if a.Unhandled > 0 && (sum.Unhandled == 0 || a.UnhandledSinceUnixMs < sum.UnhandledSinceUnixMs) {
			sum.UnhandledSinceUnixMs, sum.UnhandledReason = a.UnhandledSinceUnixMs, a.UnhandledReason
		}
		sum.Unhandled += a.Unhandled
		for priority, n := range a.ByPriority {
			addOfPriority(sum, priority, n)
		}
		sum.LookAheadFull = sum.LookAheadFull || a.LookAheadFull
		sum.Estimated = sum.Estimated || a.Estimated
	}
	return sum
}
