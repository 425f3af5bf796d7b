package api

import (
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// settleUnasked settles leases for a consumer that will not do so itself. It runs for the tenant of ctx, even if ctx
// has ended. A failure is reported: the leases then run out, which costs each message an attempt.
func (s groupService) settleUnasked(ctx context.Context, r Settle) {
	if len(r.Receipts) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	if s.releaser != nil {
		s.Server = s.releaser
	}
	settle := s.settleAtHome
	switch {
	case r.Partition == nil && r.Forward:
		settle = s.settleInPartitions
	case r.Kind == SettleUnseen && !r.Forward: // The stream's home was here, and a new home counts all leases.
		settle = s.settleHere
	}
	r.Forward = false // Young leases end with a home that has crashed, so nothing waits for its successor.
	var failure error
	for r.Receipts = range slices.Chunk(r.Receipts, maxSettle) {
		resp, err := settle(ctx, r)
		for r.Kind == SettleRelease && s.router.Peer != nil && homeMoves(resp, err) && ctx.Err() == nil {
			<-time.After(movePause)
			resp, err = settle(ctx, r)
		}
		if err != nil && !leaseIsOver(apierror.Of(err).Code) {
			failure = err
		}
		for _, result := range resp.GetResults() {
			if c := code.Code(result.GetCode()); c != 0 && !leaseIsOver(c) {
				failure = code.New(c, "%s", result.GetText())
			}
		}
	}
	if failure != nil && s.onFailure != nil {
		s.onFailure(ctx, r.Queue, failure)
	}
}

// movePause is the time between two releases while their home moves.
const movePause = 20 * time.Millisecond

// homeMoves reports whether a settle has come between two homes. A planned move takes all leases along.
func homeMoves(resp *tierqv1.SettleResponse, err error) bool {
	return err != nil && apierror.Of(err).Code == code.NotOwner || slices.ContainsFunc(resp.GetResults(),
		func(r *tierqv1.SettleResult) bool { return code.Code(r.GetCode()) == code.NotOwner })
}

// leaseIsOver reports whether the answer to a settle leaves nothing to give back.
func leaseIsOver(c code.Code) bool {
	switch c {
	case code.OK, code.NotOwner, code.StaleOwner, code.ShuttingDown, // a home's leases end with the home
		code.NotReplica, code.Divergent, // and a home ends with its replica
		code.UnknownGroup, code.UnknownQueue, code.AuthFailed: // the group, the queue or the tenant was deleted
		return true
	}
	return c.Info().Class == code.ClassNoop
}
