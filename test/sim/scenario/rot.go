//go:build sim && linux && amd64

package main

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/tierq/tierq/test/sim/internal/disk"
	"github.com/tierq/tierq/test/sim/internal/machine"
	"github.com/tierq/tierq/wal"
)

// A damage destroys data of one stopped host, while every message has a copy on another host. The fleet must lose
// nothing and get whole, with no more help than the runbook gives.
var damages = map[string]func(u *users){
	"table": func(u *users) {
		h, tables := u.stopForTables()
		table := pick(u.run, tables...)
		u.flipBit(h, table, h.inode(table).Size())
	},
	"log": func(u *users) {
		h := u.stopAny(u.hosts)
		segment := pick(u.run, h.readLog().Segments...)
		u.wrongLog, h.remedy = h, u.remedyLog(h)
		u.flipBit(h, segment.Path, segment.DataBytes)
	},
	"lost-store": func(u *users) { u.moveAside(u.stopAny(u.fullHosts()), "state") },
	"lost-log": func(u *users) {
		h := u.stopAny(u.hosts)
		u.wrongLog, h.remedy = h, u.remedyLog(h)
		u.moveAside(h, "wal")
	},
	"lost-disk":  (*users).loseDisk,
	"older-copy": (*users).restoreOlderCopy,
	"record":     (*users).changeRecord,
}

// anyDamage is the scenario "rot". A flipped bit has the most places to be in.
func anyDamage(r *run) {
	likelier := []string{"table", "table", "table", "log", "log", "record"}
	withDamage(r, pick(r, append(likelier, slices.Sorted(maps.Keys(damages))...)...))
}

func withDamage(r *run, name string) {
	r.count("damage: " + name)
	s := r.anySettings("FFW", "FFW", "FFF", "FFWF")
	s.config.AntiEntropy.Interval = pick(r, 0, 10*sec)
	u := newUsers(newFleet(r, s))
	u.open()
	for range 3 {
		w := u.anyWorkload(2 * sec)
		w.spec.Log, w.spec.RetainAge = true, 7*24*time.Hour // The last check reads every message again.
		u.awaitQueue(w)
	}
	time.Sleep(5 * sec)
	u.awaitCurrent()
	damages[name](u)
	u.start(u.hosts...)
	u.shake(u.rand.IntN(3))
	u.operating.Wait()
	u.verify()
	u.verifyLog(pick(r, u.hosts...))
}

// verifyLog reads all of a host's log, as `tierq wal verify` and `tierq wal dump` do. It skips a log that the scenario
// has damaged, which may keep a flipped bit in an entry that nobody needs.
func (f *fleet) verifyLog(h *host) {
	if h == f.wrongLog {
		return
	}
	f.terminate(h)
	h.Inspect(func() {
		var text strings.Builder
		report, err := wal.Verify(h.dataDir() + "/wal")
		f.must(errors.Join(err, report.Print(&text), wal.Dump(io.Discard, report.Dir)), "safety: the log of %v", h)
		if len(report.Problems) > 0 {
			f.fail("safety: the log of %v is damaged:\n%s", h, &text)
		}
	})
}

// stopForTables stops a full host, and returns the tables of its store, oldest first. The caller damages one.
func (u *users) stopForTables() (h *host, tables []string) {
	h = pick(u.run, u.fullHosts()...)
	u.terminate(h) // It writes a table.
	h.Inspect(func() { tables, _ = filepath.Glob(h.dataDir() + "/state/*.sst") })
	u.wrongState = h
	return h, tables
}

const storeReplaced = "operation: replace a store"

// remedyStore follows RB-2 for a damaged store whose host has logged that the damage stays.
func (f *fleet) remedyStore() {
	if h := f.wrongState; f.damageStays {
		f.count(storeReplaced)
		f.terminate(h)
		f.moveAside(h, "state")
		f.damageStays = false
		f.start(h)
	}
}

// stopAny ends one of some hosts, in any way.
func (u *users) stopAny(hosts []*host) *host {
	h := pick(u.run, hosts...)
	if u.oneIn(2) {
		u.terminate(h)
	} else {
		u.powerOff(h)
	}
	return h
}

func (h *host) inode(file string) *disk.Inode {
	n := h.Disk.Root()
	for name := range strings.SplitSeq(file[1:], "/") {
		n = disk.Name{Dir: n, Name: name}.Inode()
	}
	return n
}

// flipBit changes one bit among the first bytes of a file.
func (f *fleet) flipBit(h *host, file string, bytes int64) {
	off := f.rand.Int64N(bytes)
	if f.oneIn(4) { // The indexes of a table are at its end, and so is the newest batch of a log.
		off = max(0, bytes-1-f.rand.Int64N(2<<10))
	}
	f.say("fault", "a bit of %s flips, at %d of %d", file, off, bytes)
	h.inode(file).Flip(off, f.rand.IntN(8))
}

// moveAside takes those of some directories out of a host's data directory that it has.
func (f *fleet) moveAside(h *host, names ...string) {
	f.say("admin", "%v of %v go away", names, h)
	h.Inspect(func() {
		aside, err := os.MkdirTemp("/", "aside")
		f.must(err, "make a directory")
		for _, name := range names {
			if err := os.Rename(path.Join(h.dataDir(), name), path.Join(aside, name)); !os.IsNotExist(err) {
				f.must(err, "move %s", name)
			}
		}
		dir, err := os.Open(h.dataDir())
		f.must(err, "open a data directory")
		f.must(dir.Sync(), "sync a data directory")
	})
}

// remedyLog follows RB-18 and RB-19 for a host whose log is damaged.
func (f *fleet) remedyLog(h *host) func(error) bool {
	return func(err error) bool {
		if strings.Contains(err.Error(), "is outdated") { // The newest batch is lost, which looks like a torn write.
			f.moveAside(h, "wal", "state")
			return true
		}
		// In both cases the next start decides.
		return strings.Contains(err.Error(), wal.ErrCorrupt.Error()) ||
			strings.Contains(err.Error(), "no other full host")
	}
}

// loseDisk has a disk fail under a running host. The machine returns with an empty disk and its old id, which the fleet
// must refuse. The operator then replaces the host.
func (u *users) loseDisk() {
	h := pick(u.run, u.hosts...)
	u.say("fault", "the disk of %v fails for good", h)
	h.Drive = machine.Drive{ReadErrors: 1, WriteErrors: 1, SyncErrors: 1}
	time.Sleep(u.upTo(4 * sec))
	u.powerOff(h)
	u.newDisk(h)
	u.expectRefusal(h)
	u.operating.Go(func() {
		u.awaitExit(h)
		u.replaceLost(h)
	})
}

// restoreOlderCopy starts a host from a snapshot of its disk, which lacks some seconds of its votes and entries. The
// host must exit, and the operator then follows RB-18.
func (u *users) restoreOlderCopy() {
	q := u.live()[0]
	p, err := u.anyPartition(q.ctx, q)
	u.must(err, "locate %s", q.name)
	h := u.hosts[pick(u.run, p.Replicas...).Host-1]
	older := h.Disk.Clone()
	for written := h.readLog(); reflect.DeepEqual(h.readLog(), written); {
		time.Sleep(sec)
	}
	time.Sleep(2 * sec)
	u.awaitCurrent()
	u.powerOff(h)
	u.say("fault", "%v gets an older copy of its disk", h)
	h.Disk, u.wrongLog = older, h
	refused, remedy := false, u.remedyLog(h)
	h.remedy = func(err error) bool {
		refused = true
		return remedy(err)
	}
	u.start(h)
	u.step("the exit of "+h.Name, func(context.Context) error {
		if !refused {
			return errors.New("the host runs with an outdated directory")
		}
		return nil
	})
}
