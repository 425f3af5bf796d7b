//go:build sim && linux && amd64

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"testing/fstest"
	"time"

	"github.com/tierq/tierq/node/backup"
)

// savedBackup is a backup of a log, which must hold the messages that were acknowledged before it began.
type savedBackup struct {
	dir   string
	queue *queue
	holds []*message
}

func newBackup(dir string, q *queue) *savedBackup {
	b := &savedBackup{dir: dir, queue: q}
	for _, m := range q.messages {
		if m.acknowledged {
			b.holds = append(b.holds, m)
		}
	}
	return b
}

func (u *users) save(ctx context.Context, q *queue) error {
	b := newBackup(fmt.Sprint("/backup-", u.world.Elapsed().Nanoseconds()), q)
	if _, err := backup.Save(ctx, u.client, []string{q.name}, b.dir, nil); err != nil {
		return err
	}
	_, err := backup.Verify(b.dir, nil)
	if u.must(err, "safety: a backup is damaged"); q.spec.Log && !q.letters {
		u.backup = b
	}
	return nil
}

func (u *users) checkBackup(b *savedBackup) {
	const name = "restored"
	u.within(stepTime, "recovery: a backup cannot be restored", func(ctx context.Context) error {
		_, err := backup.Restore(ctx, u.client, b.dir, backup.RestoreOptions{As: name})
		return err
	})
	u.count("operation: restore")
	stored := u.browse(name, b.queue)
	for _, m := range b.holds {
		if !stored[m.id] {
			u.fail("safety: the backup of %s lacks message %d", b.queue.name, m.id)
		}
	}
}

// forceRecovery is RB-8: it cuts the power of all hosts, and makes a backup from the data directory of one. It returns
// the restore, which must bring back every message that was confirmed a second before the power loss.
func (u *users) forceRecovery() (restore func()) {
	w := u.plainWorkload()
	w.pause = 300 * ms
	q := u.awaitQueue(w)
	// The queue's own producer sends the messages. Calls of a second one would have no order with them.
	u.within(recoveryTime, "recovery: publishes fail", func(context.Context) error {
		if !slices.ContainsFunc(q.messages, func(m *message) bool { return m.acknowledged && m.id >= 5 }) {
			return errors.New("five messages have not been sent")
		}
		return nil
	})
	time.Sleep(u.upTo(2 * sec))
	b := newBackup("/recovered", q)
	time.Sleep(sec)
	h := pick(u.run, u.fullHosts()...)
	u.inAnySync(h, func() { u.powerOff(u.hosts...) })
	files := fstest.MapFS{}
	forgetLocks(h.dataDir())
	h.Inspect(func() {
		plan, err := backup.OpenPlan(h.dataDir(), nil, "", []string{q.name})
		u.must(err, "recovery: no plan can be made")
		_, err = plan.Save(b.dir, nil)
		u.must(errors.Join(err, plan.Close()), "recovery: a plan cannot be saved")
		u.must(fs.WalkDir(os.DirFS(b.dir), ".", func(name string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				files[name] = &fstest.MapFile{}
				files[name].Data, err = os.ReadFile(path.Join(b.dir, name))
			}
			return err
		}), "read a backup")
	})
	u.must(os.CopyFS(b.dir, files), "copy a backup to the users' machine")
	u.start(u.hosts...)
	return func() { u.checkBackup(b) }
}
