package client

import (
	"context"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// queuePageSize is the largest page that a host gives.
const queuePageSize = 1000

// ListQueues lists the queues whose names begin with prefix. It reads them in pages, so a queue that is made or deleted
// meanwhile may or may not be listed.
func (c *Client) ListQueues(ctx context.Context, prefix string) (all []*tierqv1.Queue, _ error) {
	for q, err := range c.Queues(ctx, &tierqv1.ListQueuesRequest{Prefix: prefix}) {
		if err != nil {
			return nil, err
		}
		all = append(all, q)
	}
	return all, nil
}

// Queues yields the queues that r selects, by name, and asks for each page when the loop needs it. r.Limit is the size
// of a page, and defaults to 1,000. An error ends the sequence.
func (c *Client) Queues(ctx context.Context, r *tierqv1.ListQueuesRequest) iter.Seq2[*tierqv1.Queue, error] {
	return func(yield func(*tierqv1.Queue, error) bool) {
		next := proto.CloneOf(orNew(r))
		if next.Limit == 0 {
			next.Limit = queuePageSize
		}
		for {
			page, err := call(ctx, c, read(route{}), listQueues, proto.CloneOf(next))
			if err != nil {
				yield(nil, err)
				return
			}
			// A host of an older version answers with all queues.
			seen := func(q *tierqv1.Queue) bool { return q.Name <= next.After }
			for _, q := range slices.DeleteFunc(page.Queues, seen) {
				if !yield(q, nil) {
					return
				}
			}
			if page.NextAfter <= next.After {
				return
			}
			next.After = page.NextAfter
		}
	}
}

// LookUpQueue returns a queue as ListQueues does, or nil if there is none. Unlike DescribeQueue it needs no quorum.
func (c *Client) LookUpQueue(ctx context.Context, name string) (*tierqv1.Queue, error) {
	// A name sorts before all others that begin with it.
	for q, err := range c.Queues(ctx, &tierqv1.ListQueuesRequest{Prefix: name, Limit: 1}) {
		if err != nil || q.Name == name {
			return q, err
		}
		break
	}
	return nil, nil
}
