package node

import (
	"context"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// finder implements api.Messages.
type finder struct {
	member *fleet.Member
	turns  partition.SearchTurns
}

// search is the api.SearchFunc of the listeners.
func (f finder) search(ctx context.Context, name string, p api.Partition, s queue.Search) (out queue.Found, err error) {
	err = f.member.ReadFresh(ctx, name, p, func(part *partition.Partition) (err error) {
		out, err = part.Search(ctx, f.turns, s)
		return err
	})
	return out, err
}

func (f finder) Find(ctx context.Context, r api.Find) (out queue.Found, err error) {
	if r.Group == "" {
		return f.search(ctx, r.Queue, r.Partition, r.Search)
	}
	err = f.member.ReadGroup(ctx, r.Queue, r.Partition, r.Group, func(g partition.Group) (err error) {
		if err = g.AtHome(); err == nil {
			out, err = g.Search(ctx, f.turns, r.Search)
		}
		return err
	})
	return out, err
}

func (f finder) Act(ctx context.Context, r api.Act) (*tierqv1.ActOnMessagesResponse, error) {
	_, part, err := f.member.PartitionOfGroups(ctx, r.Queue, r.Partition)
	if err != nil {
		return nil, err
	}
	g, err := part.Group(ctx, r.Queue, r.Group)
	if err == nil && r.Act == tierqv1.Act_ACT_RECOVER {
		return g.Recover(ctx, f.turns, r)
	}
	if err == nil {
		err = g.AtHome()
	}
	if err != nil {
		return nil, err
	}
	if r.Suspend != nil {
		return g.ActSuspended(ctx, f.turns, r)
	}
	return g.Act(ctx, f.turns, r)
}

// preview is the api.PreviewFunc of the listeners.
func (f finder) preview(ctx context.Context, r api.Preview) (loss *tierqv1.Loss, err error) {
	if r.Group != "" {
		err = f.member.ReadGroup(ctx, r.Queue, r.Partition, r.Group, func(g partition.Group) (err error) {
			loss, err = g.CountLoss(ctx, f.turns, r)
			return err
		})
		return loss, err
	}
	err = f.member.ReadFresh(ctx, r.Queue, r.Partition, func(part *partition.Partition) (err error) {
		loss, err = part.CountLoss(ctx, f.turns, r)
		return err
	})
	return loss, err
}

// job is the api.JobFunc of the listeners.
func (f finder) job(ctx context.Context, name string, p uint32, a queue.Address) (job queue.Job, err error) {
	err = f.member.ReadFresh(ctx, name, &p, func(part *partition.Partition) (err error) {
		job, err = part.Job(a)
		return err
	})
	return job, err
}
