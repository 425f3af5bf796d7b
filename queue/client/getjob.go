package client

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// GetJob returns the state and the failed attempts of the message with an id, QUEUE/PARTITION/ADDRESS, or with an
// idempotency key. If the message has moved, the response also says where it is now. The error is UnknownMessage if
// the queue has never had the message.
func (c *Client) GetJob(ctx context.Context, id string) (*tierqv1.GetJobResponse, error) {
	if e := checkJobID(id); e != nil {
		return nil, e
	}
	stub := func(a *apis) method[tierqv1.GetJobRequest, tierqv1.GetJobResponse] { return a.job().GetJob }
	h := read(route{})
	h.wait = searchWait
	res, err := call(ctx, c, h, stub, &tierqv1.GetJobRequest{Id: id})
	return res, orOlderHost(err, "lookup of jobs")
}

func checkJobID(id string) *code.Error {
	if _, err := tierqv1.ParseJobID(id); err != nil {
		return code.New(code.InvalidArgument, "id: %v", err)
	}
	return checkText("the id", id)
}
