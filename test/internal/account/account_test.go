//go:build linux

package account

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// TestAccountFindsBreaches proves that the books notice each kind of breach: a checker that cannot fail proves nothing.
func TestAccountFindsBreaches(t *testing.T) {
	body := BodyOf(1, []byte("x"))
	deliver := func(a *Account, address uint64, attempt uint32) Turn {
		return a.Got(body, address, Delivery{attempt: attempt})
	}
	under := func(a *Account, epoch uint64) Turn {
		return a.Got(body, 7, Delivery{attempt: 1, epoch: epoch, until: time.Now().Add(time.Hour)})
	}
	// handed is a delivery of a second epoch, which its home made at that distance from now.
	handed := func(a *Account, offset time.Duration) Turn {
		return a.Got(body, 7, Delivery{attempt: 1, epoch: 2, firstHanded: time.Now().Add(offset)})
	}
	// leased is such a delivery with the number of its lease.
	leased := func(a *Account, body []byte, address, lease uint64, offset time.Duration) Turn {
		return a.Got(body, address, Delivery{epoch: 2, lease: lease, firstHanded: time.Now().Add(offset),
			until: time.Now().Add(time.Hour)})
	}
	// retried has a new home's first attempt nacked, the old home's delivery acked late, and then the retry with lease
	// 5. Before the retry, another message is seen with the given lease, which was handed out after the ack.
	retried := func(a *Account, otherLease uint64) {
		old, first := under(a, 1), leased(a, body, 7, 1, -time.Minute)
		a.Settling(first)
		a.SettledByConsume(first, Nacked, nil)
		a.SettledByConsume(old, Acked, nil)
		other := BodyOf(2, nil)
		a.entries[2] = &entry{body: other}
		leased(a, other, 8, otherLease, time.Minute)
		leased(a, body, 7, 5, -time.Minute)
	}
	none := &code.Error{Code: code.StaleOwner, Effect: code.EffectNone}
	for name, tc := range map[string]struct {
		do   func(a *Account)
		want string
	}{
		"good": {func(a *Account) {
			a.Answered(1, client.Published{Address: 7})
			a.Settled(deliver(a, 7, 1), Acked, nil)
		}, ""},
		"good after a refused ack": {func(a *Account) {
			a.Answered(1, client.Published{Address: 7})
			a.Settled(deliver(a, 7, 1), Acked, none)
			a.Settled(deliver(a, 7, 1), Acked, nil)
		}, ""},
		"unknown and never received": {func(a *Account) {
			a.Answered(1, client.Published{Err: code.Maybe(code.QuorumLost, nil, "")})
		}, ""},
		"good when it came again before its ack was answered": {func(a *Account) {
			a.Answered(1, client.Published{Address: 7})
			first := deliver(a, 7, 1)
			a.Settled(deliver(a, 7, 2), Acked, nil)
			a.Settled(first, Acked, nil)
			require.Equal(t, 1, a.Totals().explained)
		}, ""},
		"good when a late ack crosses a delivery": {func(a *Account) {
			a.Answered(1, client.Published{Address: 7})
			a.SettledByConsume(under(a, 1), Acked, nil)
			handed(a, -time.Minute)
			require.Equal(t, 1, a.Totals().explained)
		}, ""},
		"good when a late ack follows a delivery": {func(a *Account) {
			a.Answered(1, client.Published{Address: 7})
			first := under(a, 1)
			handed(a, 0)
			a.SettledByConsume(first, Acked, nil)
		}, ""},
		"handed out after a late ack": {func(a *Account) {
			a.SettledByConsume(under(a, 1), Acked, nil)
			handed(a, time.Minute)
		}, "received again after its ack"},
		"handed out again after crossing a late ack": {func(a *Account) {
			a.SettledByConsume(under(a, 1), Acked, nil)
			handed(a, -time.Minute)
			handed(a, -time.Minute)
		}, "received again after its ack"},
		"good when a late ack crosses a retry": {func(a *Account) { retried(a, 6) }, ""},
		"retried after a late ack":             {func(a *Account) { retried(a, 4) }, "received again after its ack"},
		"nacked and retried after a late ack": {func(a *Account) {
			old, first := under(a, 1), leased(a, body, 7, 1, -time.Minute)
			a.SettledByConsume(old, Acked, nil)
			a.entries[1].delivered[0].lateAck = time.Now().Add(-time.Second)
			a.Settling(first)
			leased(a, body, 7, 2, -time.Minute)
		}, "received again after its ack"},
		"a delivery crosses an ack that is not late": {func(a *Account) {
			a.Settled(under(a, 1), Acked, nil)
			handed(a, -time.Minute)
		}, "received again after its ack"},
		"lost": {func(a *Account) { a.Answered(1, client.Published{Address: 7}) }, "is lost"},
		"received, not acked": {func(a *Account) { a.Answered(1, client.Published{Address: 7}); deliver(a, 7, 1) },
			"is lost"},
		"invented": {func(a *Account) { a.Got(BodyOf(2, nil), 8, Delivery{}) }, "never sent"},
		"changed":  {func(a *Account) { a.Got(append(BodyOf(1, nil), 'y'), 7, Delivery{}) }, "received as"},
		"refused": {func(a *Account) { a.Answered(1, client.Published{Err: none}); deliver(a, 7, 1) },
			"although its publish was refused"},
		"resurrected": {func(a *Account) {
			a.Answered(1, client.Published{Address: 7})
			a.Settled(deliver(a, 7, 1), Acked, nil)
			deliver(a, 7, 1)
		}, "after its ack was answered OK"},
		"second address": {func(a *Account) { a.Answered(1, client.Published{Address: 7}); deliver(a, 8, 1) },
			"address 7 and address 8"},
		"attempts fell": {func(a *Account) {
			a.Settled(deliver(a, 7, 2), Nacked, nil)
			deliver(a, 7, 2)
		}, "as attempt 2 after at least 2"},
		"good when its lease ran out on the way": {func(a *Account) {
			a.Settled(a.Got(body, 7, Delivery{attempt: 2, epoch: 3, lease: 2}), Acked, nil)
			a.Got(body, 7, Delivery{attempt: 1, epoch: 3, lease: 1})
		}, ""},
		"overtaken within its lease": {func(a *Account) {
			a.Settled(a.Got(body, 7, Delivery{attempt: 2, epoch: 3, lease: 2}), Acked, nil)
			a.Got(body, 7, Delivery{attempt: 1, epoch: 3, lease: 1, until: time.Now().Add(time.Hour)})
		}, "after its ack was answered OK"},
		"good after a redrive": {func(a *Account) {
			a.Settled(deliver(a, 7, 2), Rejected, nil)
			a.Got(body, 7, Delivery{attempt: 1, round: 1})
		}, ""},
		"redriven after its ack": {func(a *Account) {
			a.Settled(deliver(a, 7, 1), Acked, nil)
			a.Got(body, 7, Delivery{attempt: 1, round: 1})
		}, "after its ack was answered OK"},
		"two leases": {func(a *Account) { under(a, 3); under(a, 3) }, "handed out twice under epoch 3"},
		"good under another epoch": {func(a *Account) {
			under(a, 3)
			a.Settled(under(a, 4), Acked, nil)
		}, ""},
		"good when looked at late": {func(a *Account) {
			a.Answered(1, client.Published{Address: 7})
			a.Settled(under(a, 4), Acked, nil)
			a.Settled(under(a, 3), Acked, none)
		}, ""},
		"looked at late and not fenced": {func(a *Account) {
			a.Settled(under(a, 4), Acked, nil)
			a.Settled(under(a, 3), Acked, nil)
		}, "after a delivery under epoch 4"},
		"not fenced": {func(a *Account) {
			old := under(a, 3)
			under(a, 4)
			a.Settled(old, Acked, nil)
		}, "after a delivery under epoch 4"},
	} {
		t.Run(name, func(t *testing.T) {
			a := New()
			a.Sending(1, body)
			tc.do(a)
			a.Totals()
			if tc.want == "" {
				require.Empty(t, a.Problems)
				return
			}
			require.NotEmpty(t, a.Problems)
			require.Contains(t, a.Problems[0], tc.want)
		})
	}
}
