//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"

	"github.com/tierq/tierq/node/backup"
)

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
