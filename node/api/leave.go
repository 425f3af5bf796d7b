package api

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// leaveTimeout bounds a leave at the end of a stream. A home that is not told frees the place after its own wait.
	leaveTimeout = time.Second
	// leavesAtOnce bounds the partitions that are told side by side.
	leavesAtOnce = 16
)

// leave tells the homes that r.Consumer has stopped: the home of r.Partition, or those of all partitions.
func (s groupService) leave(ctx context.Context, r Settle) error {
	switch {
	case len(r.Receipts) > 0:
		return code.New(code.InvalidArgument, "leaving: it excludes receipts: release those in a call before")
	case len(r.Consumer) > queue.MaxNameBytes:
		return code.New(code.InvalidArgument, "leaving: %d bytes, at most %d are allowed",
			len(r.Consumer), queue.MaxNameBytes)
	}
	r.Kind, r.Group = SettleLeave, groupName(r.Group)
	if r.Partition != nil {
		_, err := s.settleAtHome(ctx, r)
		return err
	}
	q, err := s.backend.LocateQueue(ctx, r.Queue)
	if err != nil {
		return err
	}
	var homes errgroup.Group
	homes.SetLimit(leavesAtOnce)
	for p := range q.Partitions {
		one := r
		one.Partition = new(uint32(p))
		homes.Go(func() error {
			_, err := s.settleAtHome(ctx, one)
			return err
		})
	}
	return homes.Wait()
}

// leave frees the place of a named consumer that has closed its stream in good order.
func (c *consumer) leave(ctx context.Context) {
	r := Settle{Queue: c.receive.Queue, Partition: c.receive.Partition, Group: c.receive.Group}
	if r.Consumer = c.receive.Consumer; r.Consumer == "" {
		return
	}
	if !c.forward {
		r.Partition = cmp.Or(r.Partition, new(uint32))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	_ = groupService(c.s).leave(ctx, r)
}
