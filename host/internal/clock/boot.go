package clock

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/task"
)

// A machine may boot with a wrong clock, which NTP corrects a little later. This file has the rules for the minutes
// after a boot, in case no other host can be asked for the time. The rules compare the clock with the last confirmed
// time that the host has written to disk.
const (
	// clockSyncWait is the time that NTP gets to correct the clock after a boot. A single server that is growing into a
	// fleet waits as long for the first answer of another host.
	clockSyncWait = 2 * time.Minute
	// clockRecordEvery is how often the confirmed time is written to the data directory.
	clockRecordEvery = 5 * time.Minute
	// rebootGap is how far the clock may be ahead of the recorded time after an ordinary reboot.
	rebootGap = 15 * time.Minute
	// recordSlack is how far a correct clock may be behind the recorded time.
	recordSlack = time.Minute
)

// clockStart is what a clock knows about the time before this process started.
type clockStart struct {
	boot     time.Duration // the time since boot at which the process started
	recorded int64         // the last confirmed time of an earlier process, in Unix ms; 0 if there is none
}

// suspects compares the wall clock of a machine that has just booted with the recorded time. A clock that is behind the
// record is wrong. If the clock is far ahead, either it is wrong, or the machine was off for that long.
//
// The host refuses a clock that is behind. Messages stamped by such a clock would look too old once NTP has corrected
// it.
//
// While the clock is far ahead, the host refuses delayed publishes, because it cannot compute a safe due time. If it
// counted the delay from a wrong wall clock, the delay would be too long by the clock's error. If it counted from the
// shard's clock, which stood still while the machine was off, the delay would end early.
func (s clockStart) suspects(wall int64, boot time.Duration) (behind, ahead bool) {
	if s.recorded == 0 || boot >= clockSyncWait {
		return false, false
	}
	return wall < s.recorded-recordSlack.Milliseconds(), wall > s.recorded+rebootGap.Milliseconds()
}

// judgeAloneLocked decides whether to refuse or confirm the wall clock while no other host answers.
//
// A single server is a host that holds the whole catalog. It confirms its clock at once if the clock is at most
// rebootGap past the recorded time. Otherwise it waits until the clock is corrected, or until the machine has been up
// for clockSyncWait. After the machine has been off for long, delays and schedules can therefore be late by up to
// clockSyncWait.
//
// If a single server knows of other hosts, it also waits until its process has run for clockSyncWait. One of those
// hosts may answer in that time, and the server can then compare its clock with that host's.
func (c *Clock) judgeAloneLocked(wall int64, now, step time.Duration) (refused, confirmed bool) {
	single, jumped := c.single(), step.Abs() > wallStep
	if c.confirmed {
		return jumped, single
	}
	behind, ahead := c.start.suspects(wall, now)
	if !single {
		return jumped || behind, false
	}
	// A single server accepts any step of an unconfirmed clock, because that step is most likely NTP's correction.
	mayHear := c.hasOthers() && now-c.start.boot < clockSyncWait
	return behind, !behind && !ahead && !mayHear
}

// Record writes the confirmed time to the data directory, until ctx ends.
func (c *Clock) Record(ctx context.Context, dir string, log *zap.Logger) {
	if behind, ahead := c.start.suspects(c.wall().UnixMilli(), c.boot()); behind || ahead {
		log.Warn("the machine has just booted, and its clock is far from the last recorded time: delays and TTLs "+
			"do not end until another host confirms the clock, or NTP has had its time", event.Is("clock"),
			zap.Time("recorded", time.UnixMilli(c.start.recorded)), zap.Duration("at_most", clockSyncWait-c.boot()))
	}
	for recorded := c.start.recorded; ctx.Err() == nil; task.Pause(ctx, time.Second) {
		now, every := c.ConfirmedMs(), clockRecordEvery.Milliseconds()
		if now == 0 || recorded-recordSlack.Milliseconds() < now && now < recorded+every {
			continue
		}
		// A failed write is repeated after the next interval. Until then the older record stays on disk, which at worst
		// makes the host distrust a correct clock after a reboot.
		if err := datadir.WriteClock(dir, uint64(now)); err != nil {
			log.Debug("the confirmed time is not recorded", zap.Error(err))
		}
		recorded = now
	}
}
