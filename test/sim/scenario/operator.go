//go:build sim && linux && amd64

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// An operation is an admin call on a queue and a host. The fleet may refuse it.
type operation struct {
	name string
	do   func(ctx context.Context, u *users, q *queue, h *host) error
}

// errUnfit says that an operation was not tried.
var errUnfit = errors.New("does not apply")

var operations = []operation{
	{"create", func(_ context.Context, u *users, _ *queue, _ *host) error {
		if len(u.live()) >= 6 {
			return errUnfit
		}
		u.addQueue(u.anyWorkload(12 * sec))
		return nil
	}},
	{"delete", func(ctx context.Context, u *users, q *queue, _ *host) error {
		if q == u.queues[0] || q.consumer == competing || q.consumer == reading {
			return errUnfit
		}
		return u.delete(ctx, q)
	}},
	{"grow", func(ctx context.Context, u *users, q *queue, _ *host) error {
		if q.spec.KeyOrder || q.letters || q.consumer == competing || q.consumer == reading {
			return errUnfit
		}
		_, err := u.client.GrowQueue(ctx, q.name, q.spec.Partitions+1)
		return err
	}},
	{"move the leader", func(ctx context.Context, u *users, q *queue, h *host) error {
		return u.onShard(ctx, q, func(shard uint64) error { return u.client.MoveLeader(ctx, shard, h.id) })
	}},
	{"move the group", func(ctx context.Context, u *users, q *queue, h *host) error {
		_, err := u.client.MoveGroup(ctx, q.name, group, h.id)
		return err
	}},
	{"rebuild", func(ctx context.Context, u *users, q *queue, h *host) error {
		return u.onShard(ctx, q, func(shard uint64) error { return u.client.RebuildReplica(ctx, shard, h.id) })
	}},
	{"change the layout", func(ctx context.Context, u *users, q *queue, _ *host) error {
		if len(u.hosts) <= 3 {
			return errUnfit
		}
		_, err := u.client.ChangeLayout(ctx, q.name, pick(u.run, &tierqv1.LayoutChange{Replicas: 3},
			&tierqv1.LayoutChange{Replicas: 5}, &tierqv1.LayoutChange{Replicas: 2, Witnesses: 1}))
		return err
	}},
	{"drain", func(ctx context.Context, u *users, _ *queue, h *host) error {
		if len(u.hosts) <= 3 {
			return errUnfit
		}
		if u.oneIn(3) {
			return u.client.DrainHost(ctx, h.id, true)
		}
		return u.client.DrainHost(ctx, h.id, false)
	}},
	{"compare", func(ctx context.Context, u *users, q *queue, _ *host) error {
		_, err := u.client.CheckShard(ctx, q.name, 0, nil) // A difference is an event, which ends the run.
		return err
	}},
	{"back up", func(ctx context.Context, u *users, q *queue, _ *host) error { return u.save(ctx, q) }},
	{"redrive", func(ctx context.Context, u *users, q *queue, _ *host) error {
		_, err := u.client.StartRedrive(ctx, &tierqv1.StartRedriveRequest{Queue: q.name, Group: group})
		return err
	}},
}

// operate makes admin calls until the users are quiet.
func (u *users) operate() {
	for ; !u.quiet; time.Sleep(u.upTo(2 * sec)) {
		if len(u.live()) == 0 {
			continue
		}
		o, q, h := pick(u.run, operations...), pick(u.run, u.live()...), pick(u.run, u.fullHosts()...)
		began := u.world.Elapsed()
		err := attempt(5*sec, func(ctx context.Context) error { return o.do(ctx, u, q, h) })
		if err == nil {
			u.count("operation: " + o.name)
		}
		if !errors.Is(err, errUnfit) {
			u.say("admin", "%s (%s, %v) since %.4f: %v", o.name, q.name, h, began.Seconds(), err)
		}
	}
}

func (u *users) delete(ctx context.Context, q *queue) error {
	q.deleted = true
	q.end()
	return u.client.DeleteQueue(ctx, q.name)
}

func (u *users) onShard(ctx context.Context, q *queue, do func(shard uint64) error) error {
	at, err := u.client.LocateQueue(ctx, q.name)
	if err != nil {
		return err
	}
	return do(pick(u.run, at.Partitions...).Shard)
}

// savedBackup is a backup of a log, which must hold the messages that were acknowledged before it began.
type savedBackup struct {
	dir   string
	queue *queue
	holds []*message
}

func (u *users) save(ctx context.Context, q *queue) error {
	b := &savedBackup{dir: fmt.Sprint("/backup-", u.world.Elapsed().Nanoseconds()), queue: q}
	for _, m := range q.messages {
		if m.acknowledged {
			b.holds = append(b.holds, m)
		}
	}
	if _, err := backup.Save(ctx, u.client, []string{q.name}, b.dir, nil); err != nil {
		return err
	}
	_, err := backup.Verify(b.dir, nil)
	if u.must(err, "safety: a backup is damaged"); q.spec.Log && !q.letters {
		u.backup = b
	}
	return nil
}

func (u *users) checkBackup() {
	const name = "restored"
	u.within(recoveryTime, "recovery: a backup cannot be restored", func(ctx context.Context) error {
		_, err := backup.Restore(ctx, u.client, u.backup.dir, backup.RestoreOptions{As: name})
		return err
	})
	u.count("operation: restore")
	stored := u.browse(name, u.backup.queue)
	for _, m := range u.backup.holds {
		if !stored[m.id] {
			u.fail("safety: the backup of %s lacks message %d", u.backup.queue.name, m.id)
		}
	}
}
