//go:build sim && linux && amd64

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/sim/internal/check"
)

// The admin calls of operator.go, each with the effect that its answer promises.

func (u *users) delete(ctx context.Context, q *queue) error {
	q.deleted = true
	q.end()
	return u.client.DeleteQueue(ctx, q.name)
}

func (u *users) deleteAny(ctx context.Context, q *queue, _ *host) error {
	if q == u.queues[0] || q.consumer == competing || q.consumer == reading {
		return errUnfit
	}
	err := u.delete(ctx, q)
	var exists check.Setting[bool]
	exists.Confirmed(!code.Is(err, code.UnknownQueue))
	noteAnswer(&exists, false, err)
	u.promise(nil, q.name+" exists or not", func(ctx context.Context) error {
		found, err := u.client.LookUpQueue(ctx, q.name)
		if err != nil {
			return err
		}
		return exists.Check(found != nil)
	})
	return err
}

func (u *users) grow(ctx context.Context, q *queue, _ *host) error {
	if q.spec.KeyOrder || q.letters || q.consumer == competing || q.consumer == reading {
		return errUnfit
	}
	_, err := u.client.GrowQueue(ctx, q.name, q.spec.Partitions+1)
	if err == nil {
		u.promise(q, q.name+" grows", func(ctx context.Context) error {
			at, err := u.client.LocateQueue(ctx, q.name)
			if err == nil && len(at.Partitions) != int(q.spec.Partitions+1) {
				err = fmt.Errorf("it has %d partitions", len(at.Partitions))
			}
			return err
		})
	}
	return err
}

// moveLeader checks that the host has led during the call. A shard with one voter sends no Raft messages, so it has no
// leader that can be seen.
func (u *users) moveLeader(ctx context.Context, q *queue, h *host) error {
	p, err := u.anyPartition(ctx, q)
	if err != nil {
		return err
	}
	known := len(u.leaders[p.Shard])
	if err := u.client.MoveLeader(ctx, p.Shard, h.id); err != nil || known == 0 {
		return err
	}
	time.Sleep(sec) // The new leader may not have sent its first message yet.
	if since := u.leaders[p.Shard][known-1:]; !slices.Contains(since, h.Name) {
		u.fail("admin: the move of the leader of shard %d to %v is confirmed, and %v have led", p.Shard, h, since)
	}
	return nil
}

func (u *users) moveGroup(ctx context.Context, q *queue, h *host) error {
	g, err := u.client.MoveGroup(ctx, q.name, group, h.id)
	if err == nil && len(g.Partitions) <= 1 && g.HomeHost != h.id {
		u.fail("admin: the move of a home to %v is confirmed with %v", h, g)
	}
	return err
}

func (u *users) rebuildAny(ctx context.Context, q *queue, h *host) error {
	p, err := u.anyPartition(ctx, q)
	if err != nil {
		return err
	}
	if err := u.client.RebuildReplica(ctx, p.Shard, h.id); err != nil {
		return err
	}
	u.promise(q, fmt.Sprintf("shard %d is rebuilt on %v", p.Shard, h), func(ctx context.Context) error {
		at, err := u.client.LocateQueue(ctx, q.name)
		if err != nil {
			return err
		}
		for _, r := range at.Partitions[p.Number].Replicas {
			same := func(old *tierqv1.Replica) bool { return old.ReplicaId == r.ReplicaId && old.Role == "full" }
			if r.Host == h.id && slices.ContainsFunc(p.Replicas, same) {
				return fmt.Errorf("the old replica is still there: %v", r)
			}
		}
		return nil
	})
	return nil
}

// layout counts the replicas of a partition.
type layout struct{ full, witnesses uint32 }

func (l layout) change() *tierqv1.LayoutChange {
	return &tierqv1.LayoutChange{Replicas: l.full, Witnesses: l.witnesses}
}

func (u *users) anyLayout() layout { return pick(u.run, layout{3, 0}, layout{5, 0}, layout{2, 1}) }

func (u *users) changeLayout(ctx context.Context, q *queue, _ *host) error {
	if len(u.hosts) <= 3 {
		return errUnfit
	}
	to := u.anyLayout()
	change := to.change()
	change.DryRun = u.oneIn(4)
	_, err := u.client.ChangeLayout(ctx, q.name, change)
	if !change.DryRun {
		noteAnswer(&q.layout, to, err)
	}
	u.promiseLayout(q)
	return err
}

func (u *users) promiseLayout(q *queue) {
	u.promise(q, "the layout of "+q.name, func(ctx context.Context) error {
		at, err := u.client.LocateQueue(ctx, q.name)
		for _, p := range at.GetPartitions() {
			var has layout
			for _, r := range p.Replicas {
				if r.Role == "witness" {
					has.witnesses++
				} else {
					has.full++
				}
			}
			err = errors.Join(err, q.layout.Check(has))
		}
		return err
	})
}

func (u *users) changeDrain(ctx context.Context, _ *queue, h *host) error {
	if len(u.hosts) <= 3 {
		return errUnfit
	}
	cancel := u.oneIn(3)
	err := u.client.DrainHost(ctx, h.id, cancel)
	noteAnswer(&h.draining, !cancel, err)
	return err
}

// checkDrains compares the hosts' states with the answers to changeDrain.
func (u *users) checkDrains() {
	u.within(recoveryTime, "admin: an answer does not hold: a host drains or not", func(ctx context.Context) error {
		r, err := u.client.ListHosts(ctx)
		for _, h := range u.hosts {
			draining := func(o *tierqv1.FleetHost) bool { return o.Id == h.id && o.State == "draining" }
			if wrong := h.draining.Check(slices.ContainsFunc(r.GetHosts(), draining)); err == nil && wrong != nil {
				return fmt.Errorf("%v: %w", h, wrong)
			}
		}
		return err
	})
}

func (u *users) startRedrive(ctx context.Context, q *queue, _ *host) error {
	started, err := u.client.StartRedrive(ctx, &tierqv1.StartRedriveRequest{Queue: q.name, Group: group})
	if err == nil {
		u.promise(q, "a redrive of "+q.name, func(ctx context.Context) error {
			all, err := u.client.ListRedrives(ctx, q.name, started.Id)
			if err == nil && (len(all) != 1 || all[0].State != tierqv1.RedriveState_REDRIVE_STATE_COMPLETED) {
				err = fmt.Errorf("%v", all)
			}
			return err
		})
	}
	return err
}

func (u *users) pauseAny(ctx context.Context, q *queue, _ *host) error {
	if q.pausing || q.consumer == reading {
		return errUnfit
	}
	return u.pauseFor(ctx, q, u.upTo(4*sec))
}

// answeredAtOnce is a time in which the client has not given up on a try. A try that it has given up on may take effect
// after later calls.
const answeredAtOnce = 500 * ms

// pauseFor pauses a queue or its group, and resumes it in the background.
func (u *users) pauseFor(ctx context.Context, q *queue, lasts time.Duration) error {
	pause := func(ctx context.Context) error { return errorOf(u.client.PauseGroup(ctx, q.name, group)) }
	resume := func(ctx context.Context) error { return errorOf(u.client.ResumeGroup(ctx, q.name, group)) }
	if u.oneIn(2) {
		pause = func(ctx context.Context) error { return errorOf(u.client.PauseQueue(ctx, q.name)) }
		resume = func(ctx context.Context) error { return errorOf(u.client.ResumeQueue(ctx, q.name)) }
	}
	q.pausing = true
	began := time.Now()
	err := pause(ctx)
	stop := &check.Stop{From: time.Now()}
	if err == nil {
		q.stops.Add(stop)
	}
	if !hadNoEffect(err) && (err != nil || time.Since(began) > answeredAtOnce) {
		u.promise(q, "a resume of "+q.name, resume)
	}
	u.operating.Go(func() {
		time.Sleep(lasts)
		stop.Until = time.Now()
		u.within(createTime, "recovery: a pause does not end", func(ctx context.Context) error {
			if err := resume(ctx); !q.deleted {
				return err
			}
			return nil
		})
		u.say("admin", "%s is resumed", q.name)
		q.pausing = time.Since(stop.Until) > answeredAtOnce
	})
	return err
}

func errorOf[T any](_ T, err error) error { return err }
