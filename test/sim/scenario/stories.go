//go:build sim && linux && amd64

package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/sim/internal/disk"
)

// A seed takes another course after any change of the code. So each fault that a seed has found is kept as a story,
// which brings the fault's situation about on purpose.
var stories = map[string]func(*run){
	// The journal ends in records that were never synced, and the file's size is ahead of them.
	"torn-journal": func(r *run) {
		u, _ := withMessages(r, plainSettings("F", disk.Torn))
		for range 12 {
			u.powerOff(u.hosts...)
			u.open()
		}
		u.verify()
	},

	// The engine writes two files in place at its first start.
	"torn-engine-files": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFW", disk.Torn)))
		for _, file := range []string{"dragonboat.ds", "NODEHOST.ID"} {
			for _, h := range slices.Repeat(u.hosts, 4) {
				u.start(h)
				u.inSync(h, file, 0, 2*sec, func() { u.powerOff(h) })
			}
		}
		u.addQueue(u.plainWorkload())
		u.verify()
	},

	// The engine syncs the name of a replica's directory only if it creates that directory. A later start finds the
	// directory in the page cache, and saves a snapshot there.
	"killed-while-making-a-directory": func(r *run) {
		s := plainSettings("F", disk.Strict)
		s.config.CatchUp.LogEntries = 16
		u := newUsers(newFleet(r, s))
		h := u.hosts[0]
		u.start(h)
		u.inSync(h, "snapshot-part-1", 0, 2*sec, func() { u.kill(h) })
		u.open()
		for range 12 { // The catalog's log is cut.
			u.awaitQueue(u.plainWorkload())
		}
		time.Sleep(2 * sec)
		u.powerOff(h)
		u.verify()
	},

	// The Raft log names the catalog's snapshot by a path with the former hostname. The other host needs that snapshot.
	"snapshot-from-a-former-hostname": func(r *run) {
		s := plainSettings("FFW", disk.Ordered)
		s.config.CatchUp.LogEntries = 16
		u, _ := withMessages(r, s)
		renamed, behind := u.hosts[0], u.hosts[1]
		u.powerOff(behind)
		for range 40 { // The catalog's log is cut.
			u.createToken(u.client)
		}
		time.Sleep(2 * sec)
		u.terminate(renamed)
		renamed.Hostname = "renamed"
		u.verify()
	},

	// A leader that has no snapshot cannot read the entries that a follower lacks. Its exit must name the disk's error.
	"unreadable-log-of-a-leader": func(r *run) {
		u, q := withMessages(r, plainSettings("FFF", disk.Ordered))
		behind := u.hosts[2]
		u.powerOff(behind)
		u.send(q, 5)
		u.kill(u.hosts[:2]...) // The entries leave the cache.
		u.start(u.hosts[:2]...)
		u.send(q, 1)
		leader := u.leaderOf(q)
		leader.Drive.ReadErrors = 1
		u.start(behind)
		time.Sleep(3 * sec)
		u.mendDisk(leader)
		u.verify()
	},

	// No rebuild gets rid of a table whose footer is damaged. The runbook has the operator replace the store.
	"damaged-footer": func(r *run) {
		u, _ := withMessages(r, plainSettings("FFW", disk.Ordered))
		u.awaitQueue(u.plainWorkload()) // The table then serves more than one shard.
		u.awaitCurrent()
		h, tables := u.stopForTables()
		newest := h.inode(tables[len(tables)-1]) // The store opens without it, so the host does not set the store aside.
		newest.Flip(newest.Size()-59, 0)
		u.verify()
		if u.outcome.Counts[storeReplaced] == 0 {
			u.fail("story: the store was not replaced")
		}
	},

	// A host saves its copy of the catalog before its identity has the fleet's id.
	"killed-while-forming": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFW", disk.Ordered)))
		for _, h := range u.fullHosts() {
			h.OnSync = func(path string) {
				h.Drive.SyncErrors = 0
				if strings.Contains(path, "identity") && u.outcome.Counts["total: leaders"] > 0 {
					h.Drive.SyncErrors = 1 // The identity then stays as it is until the kill.
					time.AfterFunc(2*ms, func() { u.mendDisk(h) })
				} else if strings.Contains(path, "catalog.copy") {
					time.AfterFunc(20*ms, func() {
						h.OnSync = nil
						u.kill(h)
					})
				}
			}
		}
		u.start(u.hosts...)
		time.Sleep(5 * sec)
		u.addQueue(u.plainWorkload())
		u.verify()
	},

	// A host's disk hangs while the host records its fleet. The hosts of a process read each other's identity
	// for their metrics, which must still be served.
	"scrape-while-forming": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFF", disk.Ordered)))
		h := u.hosts[2]
		h.OnSync = func(path string) {
			if strings.Contains(path, "identity") && u.outcome.Counts["total: leaders"] > 0 {
				h.Drive.Hung, h.OnSync = true, nil
			}
		}
		u.start(u.hosts...)
		time.Sleep(5 * sec)
		if !h.Drive.Hung {
			u.fail("story: %v has not written its identity", h)
		}
		u.checkMetrics(u.hosts[0])
		u.mendDisk(h)
		u.addQueue(u.plainWorkload())
		u.verify()
	},

	// A host that has not heard of a new queue is asked to move that queue's leader.
	"move-leader-at-a-late-host": func(r *run) {
		u, _ := withMessages(r, plainSettings("FFF", disk.Ordered))
		late := u.hosts[2]
		u.working.Go(func() { u.isolate(late, 20*sec) })
		time.Sleep(5 * sec)
		q := u.awaitQueue(u.plainWorkload())
		u.must(attempt(recoveryTime, func(ctx context.Context) error {
			p, err := u.anyPartition(ctx, q)
			if err != nil {
				return err
			}
			if err := u.clientOf(late).MoveLeader(ctx, p.Shard, u.hosts[1].id); code.Is(err, code.UnknownPartition) {
				return err
			}
			return nil
		}), "move the leader")
		u.verify()
	},

	// The follower is away, and the leader loses power while the witness could have an entry that the leader lacks.
	"witness-ahead-of-leader": func(r *run) {
		u, q := withMessages(r, plainSettings("FFW", disk.Strict))
		leader, follower := u.hosts[0], u.hosts[1]
		u.powerOff(follower)
		u.send(q, 3)
		leader.Drive.SyncTime = 200 * ms
		u.working.Go(func() { u.send(q, 1) })
		time.Sleep(50 * ms)
		u.powerOff(leader)
		u.mendDisk(leader)
		u.start(leader)
		u.send(q, 1)
		u.verify()
	},

	// The leader loses power while it removes the follower for a rebuild, so the follower comes to lead.
	"rebuilt-replica-leads": func(r *run) {
		u, q := withMessages(r, plainSettings("FFW", disk.Strict))
		for _, skip := range slices.Repeat([]int{0, 1, 2, 3}, 3) {
			leader, follower := u.leaderOf(q), u.hosts[0]
			if follower == leader {
				follower = u.hosts[1]
			}
			leader.Drive.SyncTime = 100 * ms
			u.rebuild(q, follower)
			u.inSync(leader, "wal", skip, 2*sec, func() {})
			time.Sleep(10 * ms) // The follower saves what the leader is saving.
			u.powerOff(leader)
			u.mendDisk(leader)
			time.Sleep(3 * sec)
			u.open()
			u.awaitMoves()
		}
		u.verify()
	},

	// A rebuilt replica is promoted while its host is down, and the shard goes cold. That replica cannot campaign.
	"promoted-while-away": func(r *run) {
		s := plainSettings("FFW", disk.Strict)
		s.config.Cold = coolsAtOnce
		u, q := withMessages(r, s)
		for wait := 100 * ms; wait < 2500*ms; wait += 50 * ms {
			u.send(q, 1)
			follower := u.hosts[0]
			if follower == u.leaderOf(q) {
				follower = u.hosts[1]
			}
			u.rebuild(q, follower)
			time.Sleep(wait)
			u.powerOff(follower)
			time.Sleep(8 * sec)
			u.open()
			u.awaitMoves()
		}
		u.verify()
	},

	// A replica is replaced while its first start waits for the disk. That start fails, and the next one must not.
	"rebuilt-during-its-start": func(r *run) {
		s := plainSettings("FFW", disk.Strict)
		s.config.Cold, s.syncTime, s.latency = coolsAtOnce, 300*time.Microsecond, 100*time.Microsecond
		u, _ := withMessages(r, s)
		for _, h := range slices.Repeat(u.fullHosts(), 6) {
			h.Drive.Hung = true
			time.Sleep(3 * sec)
			q := u.awaitQueue(workload{consumer: streaming, spec: client.QueueSpec{Partitions: 1}})
			u.send(q, 1)
			u.rebuild(q, h)
			time.Sleep(sec + u.upTo(5*sec))
			u.mendDisk(h)
			u.awaitMoves()
		}
		u.verify()
	},

	// A leader with a wrong clock cannot give a new partition its options, so the consumer comes before the key order.
	"consumer-before-options": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFF", disk.Ordered)))
		u.open()
		w := workload{pause: sec, consumer: polling, spec: client.QueueSpec{Partitions: 1, KeyOrder: true}}
		for _, h := range u.hosts {
			u.setClock(h, 2*sec) // The other hosts do not know yet, so the host still gets the lead of new queues.
			for range 3 {
				u.addQueue(w)
			}
			time.Sleep(3 * sec)
			u.setClock(h, 0)
			time.Sleep(2 * sec)
		}
		u.verify()
	},

	// A home's clock is refused while a consumer waits there.
	"consumer-at-a-wrong-clock": func(r *run) {
		u, _ := withMessages(r, plainSettings("F", disk.Ordered))
		h := u.hosts[0]
		u.kill(h) // A restarted home needs a command for its next epoch.
		u.start(h)
		time.Sleep(200 * ms)
		u.setClock(h, 2*time.Hour)
		time.Sleep(30 * sec)
		u.setClock(h, 0)
		u.verify()
	},

	// Reads of the log fail for a while, so several starts in a row end by a panic.
	"reads-fail-in-a-start": func(r *run) {
		u, _ := withMessages(r, plainSettings("F", disk.Ordered))
		h := u.hosts[0]
		for range 30 {
			u.kill(h)
			u.start(h)
			u.inSync(h, "lineage", 0, sec, func() { h.Drive.ReadErrors = 0.3 }) // The replicas start next.
			time.Sleep(100 * ms)
			u.mendDisk(h)
		}
		u.verify()
	},

	// Each read of a start fails in turn, until the start has opened a log of several segments.
	"one-read-fails-in-a-start": func(r *run) {
		s := plainSettings("FFW", disk.Ordered)
		s.config.MaxLogBytes = 16 << 20
		u, q := withMessages(r, s)
		q.padding = 100 << 10
		u.send(q, 30)
		h, opened := u.hosts[0], false
		for read := 1; !opened; read++ {
			u.kill(h)
			h.Drive.FailingRead = read
			h.OnSync = func(path string) {
				opened = opened || h.Drive.FailingRead > 0 && strings.Contains(path, "lineage")
			}
			u.start(h)
			if time.Sleep(30 * ms); h.Running() {
				time.Sleep(2 * sec) // A host takes a while to give its log up.
			}
		}
		h.OnSync = nil
		u.mendDisk(h)
		u.verify()
	},

	// No read succeeds while the store compacts its tables.
	"reads-fail-in-a-compaction": func(r *run) {
		s := plainSettings("F", disk.Ordered)
		s.config.MaxLogBytes = 4 << 20
		u, q := withMessages(r, s)
		q.padding = 500 << 10
		h := u.hosts[0]
		h.OnSync = func(path string) {
			if strings.HasSuffix(path, ".sst") { // A compaction begins after a flush.
				h.Drive.ReadErrors = 1
				time.AfterFunc(500*ms, func() { u.mendDisk(h) })
			}
		}
		for range 10 {
			u.send(q, 30)
			time.Sleep(sec)
		}
		h.OnSync = nil
		u.verify()
	},

	// The result of a comparison of replicas is not synced. A power loss that empties it is no cause for a warning.
	"power-loss-after-a-comparison": func(r *run) {
		u, q := withMessages(r, plainSettings("FFF", disk.Torn))
		u.forbiddenWarning = "/checks/"
		for range 8 {
			u.compareReplicas(q)
			time.Sleep(2 * sec)
			u.powerOff(u.hosts...)
			u.open()
		}
		u.verify()
	},

	// An fsync of the log fails. Linux keeps the batch in the page cache, where the next process finds it, and no later
	// fsync saves it.
	"power-loss-after-a-failed-fsync": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("F", disk.Strict)))
		u.open()
		w, h := u.plainWorkload(), u.hosts[0]
		w.padding = 20 << 10
		q := u.awaitQueue(w)
		for range 6 {
			time.Sleep(2 * sec)
			h.Drive.SyncErrors = 1
			time.AfterFunc(100*ms, func() { u.mendDisk(h) })
			_, _ = u.publish(q.ctx, q, 8)
			u.powerOff(h)
			u.open()
		}
		u.verify()
	},

	// Consumers still reach a home that the other hosts replace. Few seeds give that home a message to deliver.
	"isolated-home": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFW", disk.Ordered)))
		u.open()
		u.addQueue(workload{pause: 300 * ms, consumer: competing, spec: client.QueueSpec{Partitions: 1}})
		for range 6 {
			if time.Sleep(3 * sec); u.home == nil {
				u.fail("recovery: no home delivers")
			}
			u.isolate(u.home, 6*sec)
		}
		u.verify()
	},

	// A new home waits out the lease of the old home, and a receive with min_index comes meanwhile.
	"min-index-at-a-new-home": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("F", disk.Ordered)))
		u.open()
		q := u.awaitQueue(workload{consumer: reading, spec: client.QueueSpec{Partitions: 1}})
		u.kill(u.hosts...)
		u.open()
		answers, err := u.publish(q.ctx, q, 1)
		u.must(err, "publish")
		got, _, err := u.receiveAt(u.hosts[0], q, 1, answers[0].Index)
		if u.must(err, "receive"); len(got) == 0 {
			u.fail("G3: a receive with min_index is empty")
		}
		u.settle(q, got[0])
		u.verify()
	},
}

// plainSettings are the defaults of the product.
func plainSettings(shape string, model disk.Model) settings {
	return settings{shape: shape, model: model, syncTime: ms, latency: ms / 2}
}
