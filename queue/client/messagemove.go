package client

import (
	"context"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The interval for polling a move starts at firstMovePoll, and doubles up to lastMovePoll.
const firstMovePoll, lastMovePoll = 10 * time.Millisecond, 500 * time.Millisecond

// callMessageMoves is call, and explains the refusal of a host that is older than the service.
func callMessageMoves[Req, Res any](ctx context.Context, c *Client, h how, f stub[Req, Res], req *Req) (*Res, error) {
	res, err := call(ctx, c, h, f, req)
	return res, orOlderHost(err, "message moves")
}

// StartMessageMove makes the fleet move messages of a group to another queue or group. The call returns at once;
// AwaitMessageMove waits for the end. It may be repeated.
func (c *Client) StartMessageMove(ctx context.Context,
	req *tierqv1.StartMessageMoveRequest) (*tierqv1.MessageMove, error) {
	stub := func(a *apis) method[tierqv1.StartMessageMoveRequest, tierqv1.StartMessageMoveResponse] {
		return a.messageMove().StartMessageMove
	}
	if req.GetOperationId() == 0 {
		req = proto.CloneOf(req)
		req.OperationId = 1 + rand.Uint64N(redriveIDs)
	}
	res, err := callMessageMoves(ctx, c, write(true), stub, req)
	return res.GetMove(), err
}

// CountMessageMove checks a move and counts its messages, and changes nothing. It makes as many calls as that takes.
func (c *Client) CountMessageMove(ctx context.Context, queue string,
	spec *tierqv1.MessageMoveSpec) (*tierqv1.CountMessageMoveResponse, error) {
	stub := func(a *apis) method[tierqv1.CountMessageMoveRequest, tierqv1.CountMessageMoveResponse] {
		return a.messageMove().CountMessageMove
	}
	sum, req := &tierqv1.CountMessageMoveResponse{}, &tierqv1.CountMessageMoveRequest{Queue: queue, Spec: spec}
	for more := true; more; more = req.FromAddress != 0 {
		res, err := callMessageMoves(ctx, c, read(route{}), stub, req)
		if err != nil {
			return nil, err
		}
		sum.Matched, sum.BodyBytes = sum.Matched+res.Matched, sum.BodyBytes+res.BodyBytes
		sum.Held, sum.TooLarge = sum.Held+res.Held, sum.TooLarge+res.TooLarge
		req.FromPartition, req.FromAddress = res.NextPartition, res.NextAddress
	}
	return sum, nil
}

// ListMessageMoves returns the running and the last moves out of a queue, newest first, or only the one with an id that
// is not 0.
func (c *Client) ListMessageMoves(ctx context.Context, queue string, id uint64) ([]*tierqv1.MessageMove, error) {
	stub := func(a *apis) method[tierqv1.ListMessageMovesRequest, tierqv1.ListMessageMovesResponse] {
		return a.messageMove().ListMessageMoves
	}
	res, err := callMessageMoves(ctx, c, read(route{}), stub, &tierqv1.ListMessageMovesRequest{Queue: queue, Id: id})
	return res.GetMoves(), err
}

// CancelMessageMove asks a move to end, and takes nothing back. A move that has ended is returned as it is.
func (c *Client) CancelMessageMove(ctx context.Context, queue string, id uint64) (*tierqv1.MessageMove, error) {
	stub := func(a *apis) method[tierqv1.CancelMessageMoveRequest, tierqv1.CancelMessageMoveResponse] {
		return a.messageMove().CancelMessageMove
	}
	res, err := callMessageMoves(ctx, c, write(true), stub, &tierqv1.CancelMessageMoveRequest{Queue: queue, Id: id})
	return res.GetMove(), err
}

// AwaitMessageMove waits until a move ends, and returns its last known state. The error is nil only if the move has
// completed. A move waits without end for room in its target, so seen gets each state of the active move, and may end
// the wait with an error. The move goes on then, and also if ctx ends. seen may be nil.
func (c *Client) AwaitMessageMove(ctx context.Context, queue string, id uint64,
	seen func(*tierqv1.MessageMove) error) (last *tierqv1.MessageMove, _ error) {
	for pause := firstMovePoll; ; pause = min(2*pause, lastMovePoll) {
		list, err := c.ListMessageMoves(ctx, queue, id)
		if err != nil {
			return last, err
		}
		if id == 0 || len(list) == 0 {
			return last, code.New(code.InvalidArgument, "id: name a move that ListMessageMoves returns")
		}
		switch last = list[0]; last.GetState() {
		case tierqv1.MessageMoveState_MESSAGE_MOVE_STATE_COMPLETED:
			return last, nil
		case tierqv1.MessageMoveState_MESSAGE_MOVE_STATE_FAILED:
			return last, last.GetProblem().Err()
		case tierqv1.MessageMoveState_MESSAGE_MOVE_STATE_CANCELLED:
			return last, code.New(code.Skipped, "move %d was cancelled before it had finished", id)
		}
		if seen != nil {
			if err := seen(last); err != nil {
				return last, err
			}
		}
		select {
		case <-ctx.Done():
			return last, &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: ctx.Err()}
		case <-time.After(pause):
		}
	}
}
