package client

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Preview is the dry run of a call that can delete messages, or separate a key from its limits. It says what the
// change would do now, and changes nothing. A host of an older version refuses it with MALFORMED.
func (c *Client) Preview(ctx context.Context, req *tierqv1.PreviewRequest) (*tierqv1.PreviewResponse, error) {
	stub := func(a *apis) method[tierqv1.PreviewRequest, tierqv1.PreviewResponse] { return a.preview().Preview }
	res, err := call(ctx, c, read(route{}), stub, req)
	return res, orOlderHost(err, "dry run of this change")
}

// DeleteQueueCounted is DeleteQueue, and returns what the queue held. The count is nil from an older host.
func (c *Client) DeleteQueueCounted(ctx context.Context, name string) (*tierqv1.Loss, error) {
	res, err := call(ctx, c, write(false), deleteQueue, &tierqv1.DeleteQueueRequest{Name: name})
	return res.GetLoss(), err
}

// DeleteGroupCounted is DeleteGroup, and returns the group's unfinished messages and dead letters. The count is nil
// from an older host.
func (c *Client) DeleteGroupCounted(ctx context.Context, queue, name string) (*tierqv1.Loss, error) {
	res, err := call(ctx, c, write(false), deleteGroup, &tierqv1.DeleteGroupRequest{Queue: queue, Name: name})
	return res.GetLoss(), err
}
