//go:build sim && linux && amd64

package main

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/test/internal/damage"
)

// changeRecord changes a finished message in one replica, as bad memory or a bug would: the store's blocks keep valid
// checksums, and in half of the runs so does the message. The operator follows RB-2, and the message must be as before.
func (u *users) changeRecord() {
	q := u.awaitQueue(u.plainWorkload())
	q.steady = true
	u.send(q, 5)
	u.awaitFinished(q)
	u.awaitCurrent()
	before, h := u.contents(u.client, q.name)[0], u.holder(q)
	p, err := u.anyPartition(q.ctx, q)
	u.must(err, "locate %s", q.name)
	time.Sleep(sec) // Every replica applies the messages.
	u.terminate(h)
	u.wrongState, u.looksValid = h, u.oneIn(2)
	u.say("fault", "a message of %s changes on %v, valid checksum %v", q.name, h, u.looksValid)
	h.Inspect(func() { u.must(damage.FirstMessage(h.dataDir(), p.Shard, u.looksValid), "change a message") })
	u.operating.Go(func() { u.mendReplica(q, h) })
	u.lastChecks = append(u.lastChecks, func() {
		if after := u.contents(u.client, q.name)[0]; !bytes.Equal(before.Body, after.Body) {
			u.fail("G7: the changed message of %s has won", q.name)
		}
	})
}

// mendReplica compares the replicas of q until all are equal. If the fleet cannot tell that the one on h is wrong, the
// diff must show the message, and the operator rebuilds that replica.
func (u *users) mendReplica(q *queue, h *host) {
	u.step("shard check "+q.name, func(ctx context.Context) error {
		round, err := u.client.CheckShard(ctx, q.name, 0, nil)
		if err != nil {
			return err
		}
		unequal := func(r *tierqv1.CheckedReplica) bool { return r.Outcome != "equal" }
		switch u.say("admin", "shard check %s: %s", q.name, round.Verdict); {
		case round.Verdict == "equal" && !slices.ContainsFunc(round.Replicas, unequal):
			return nil
		case round.Verdict == "divergent_undecided":
			diff, errDiff := u.client.ShardDiff(ctx, &tierqv1.ShardDiffRequest{Queue: q.name})
			if err = errDiff; err == nil && diff.Incomplete == "" && len(diff.Differences) > 1 {
				u.fail("G7: one record differs, and the diff is %v", diff)
			}
			if len(diff.GetDifferences()) == 1 {
				err = u.client.RebuildReplica(ctx, round.Shard, h.id)
			}
		}
		time.Sleep(sec)
		return fmt.Errorf("%v: %v", round, err)
	})
}
