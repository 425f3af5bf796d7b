package sqs

import (
	"context"
	"slices"

	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// A FIFO queue's DelaySeconds holds for its stored messages. A partition's leader moves those that are still delayed
// (internal/partition/sqsdelay.go). The queue cannot delay a message that is due, so a receive hides such a message.

const (
	// delaySlackMs allows for the clocks of two hosts.
	delaySlackMs = 1000
	// maxHideMs bounds how long a message stays hidden after the delay was lowered again.
	maxHideMs = 5000
)

// delayLeft returns for how many more milliseconds the present delay hides a message that nobody has received yet.
func (m incoming) delayLeft(q target, now queue.Stamp) uint64 {
	if !q.fifo() || m.GetAttempt() > 1 || m.GetRound() > 0 {
		return 0
	}
	due := m.GetPublishedUnixMs() + uint64(q.number(delaySeconds))*1000
	if due == m.GetPublishedUnixMs() || due <= uint64(now)+delaySlackMs {
		return 0
	}
	if _, bySQS := m.headers().lookUp(markHeader); !bySQS || m.headers().get(outbox.HeaderQueue) != "" {
		return 0
	}
	return due - uint64(now)
}

// hideEarly keeps messages under leases that count no receive, or else gives them back.
func (c *call) hideEarly(ctx context.Context, q target, early []incoming, now queue.Stamp) {
	if len(early) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), attemptTimeout)
	defer cancel()
	ms, receipts := uint64(maxHideMs), make([]string, len(early))
	for i, m := range early {
		ms, receipts[i] = min(ms, m.delayLeft(q, now)), m.GetReceipt()
	}
	done := func(resp *tierqv1.SettleResponse, err error) bool {
		failed := func(r *tierqv1.SettleResult) bool { return r.GetCode() != 0 }
		return err == nil && !slices.ContainsFunc(resp.GetResults(), failed)
	}
	extend := &tierqv1.ExtendRequest{Queue: q.Name, Receipts: receipts, Forward: true, LeaseMs: ms, EndNow: ms == 0}
	release := &tierqv1.ReleaseRequest{Queue: q.Name, Receipts: receipts, Forward: true, AtLeaseEnd: true}
	if !done(once(ctx, c.Services.Groups.Extend, extend)) || !done(once(ctx, c.Services.Groups.Release, release)) {
		c.giveBack(ctx, q, early)
	}
}
