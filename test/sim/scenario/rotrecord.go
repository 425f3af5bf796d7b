//go:build sim && linux && amd64

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/store"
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
	h.Inspect(func() { u.must(changeFirstMessage(h.dataDir()+"/state", p.Shard, u.looksValid), "change a message") })
	u.operating.Go(func() { u.mendReplica(q, h) })
	u.lastChecks = append(u.lastChecks, func() {
		if after := u.contents(u.client, q.name)[0]; !bytes.Equal(before.Body, after.Body) {
			u.fail("G7: the changed message of %s has won", q.name)
		}
	})
}

func changeFirstMessage(dir string, shard uint64, validSum bool) (err error) {
	const kindMessage, sumBytes = 0x02, 4 // queue/FORMAT.md#keys-and-values
	s, err := store.Open(dir, store.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	space, err := s.Shard(shard)
	if err != nil {
		return err
	}
	it, err := space.NewIter([]byte{kindMessage}, []byte{kindMessage + 1})
	if err != nil {
		return err
	}
	defer it.Close()
	if !it.First() {
		return errors.New("the replica has no message")
	}
	value, err := it.Value()
	if err != nil {
		return err
	}
	value = bytes.Clone(value)
	end := len(value) - sumBytes
	if value[end-1] ^= 1; validSum {
		binary.BigEndian.PutUint32(value[end:], crc32.Checksum(value[:end], crc32.MakeTable(crc32.Castagnoli)))
	}
	b := space.NewBatch()
	b.Set(bytes.Clone(it.Key()), value)
	return space.Commit(b)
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
