package client

import (
	"context"
	"math/rand/v2"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// redriveIDs bounds the ids that the client chooses, which people type.
const redriveIDs = 1e12

// callRedrives is call, and explains the refusal of a host that is older than the service.
func callRedrives[Req, Res any](ctx context.Context, c *Client, h how, f stub[Req, Res], req *Req) (*Res, error) {
	res, err := call(ctx, c, h, f, req)
	return res, orOlderHost(err, "redrives in the fleet, and finds no dead letters in a dead-letter queue")
}

// StartRedrive makes the fleet give a group its present dead letters again, also those in its dead-letter queue. The
// call returns at once; ListRedrives tells the progress. It may be repeated.
func (c *Client) StartRedrive(ctx context.Context, req *tierqv1.StartRedriveRequest) (*tierqv1.Redrive, error) {
	stub := func(a *apis) method[tierqv1.StartRedriveRequest, tierqv1.StartRedriveResponse] {
		return a.redrive().StartRedrive
	}
	if req.GetOperationId() == 0 {
		req = proto.CloneOf(req)
		req.OperationId = 1 + rand.Uint64N(redriveIDs)
	}
	res, err := callRedrives(ctx, c, write(true), stub, req)
	return res.GetRedrive(), err
}

// ListRedrives returns the running and the last redrives of a queue, newest first, or only the one with an id that is
// not 0.
func (c *Client) ListRedrives(ctx context.Context, queue string, id uint64) ([]*tierqv1.Redrive, error) {
	stub := func(a *apis) method[tierqv1.ListRedrivesRequest, tierqv1.ListRedrivesResponse] {
		return a.redrive().ListRedrives
	}
	res, err := callRedrives(ctx, c, read(route{}), stub, &tierqv1.ListRedrivesRequest{Queue: queue, Id: id})
	return res.GetRedrives(), err
}

// CancelRedrive asks a redrive to end, and takes nothing back. A redrive that has ended is returned as it is.
func (c *Client) CancelRedrive(ctx context.Context, queue string, id uint64) (*tierqv1.Redrive, error) {
	stub := func(a *apis) method[tierqv1.CancelRedriveRequest, tierqv1.CancelRedriveResponse] {
		return a.redrive().CancelRedrive
	}
	res, err := callRedrives(ctx, c, write(true), stub, &tierqv1.CancelRedriveRequest{Queue: queue, Id: id})
	return res.GetRedrive(), err
}

// ListMovedLetters lists or counts one page of the letters that a group has sent to its dead-letter queue.
func (c *Client) ListMovedLetters(ctx context.Context,
	req *tierqv1.ListMovedLettersRequest) (*tierqv1.ListMovedLettersResponse, error) {
	stub := func(a *apis) method[tierqv1.ListMovedLettersRequest, tierqv1.ListMovedLettersResponse] {
		return a.redrive().ListMovedLetters
	}
	res, err := callRedrives(ctx, c, read(route{}), stub, req)
	if err == nil && req.GetLetters().GetFormerQueue()+req.GetLetters().GetFormerGroup() != "" && !res.GetFormer() {
		return nil, code.New(code.LimitReached, "a host of an older version cannot select the dead letters of a "+
			"former queue or group: finish the upgrade of the fleet")
	}
	return res, err
}

// PurgeMovedLetters removes one page of such letters. A call with a limit is not repeated after an unknown outcome.
func (c *Client) PurgeMovedLetters(ctx context.Context,
	req *tierqv1.PurgeMovedLettersRequest) (*tierqv1.PurgeMovedLettersResponse, error) {
	stub := func(a *apis) method[tierqv1.PurgeMovedLettersRequest, tierqv1.PurgeMovedLettersResponse] {
		return a.redrive().PurgeMovedLetters
	}
	return callRedrives(ctx, c, write(req.GetLimit() == 0), stub, req)
}
