//go:build linux

package drill

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

// slowSyncs counts the writes and the fsyncs of a host's Raft log that took more than 100 ms: what TierQSlowDisk is about. A disk that stands still holds
// up the one or the other.
func slowSyncs(h *rig.Host) (slow float64, err error) {
	page, err := h.Get("/metrics")
	if err != nil {
		return 0, err
	}
	for _, name := range []string{"tierq_wal_write_seconds", "tierq_wal_fsync_seconds"} {
		bound, fast, all := -1.0, 0.0, 0.0
		for line := range strings.Lines(string(page)) {
			var le, n float64
			if _, err := fmt.Sscanf(line, name+`_bucket{le="%g"} %g`, &le, &n); err == nil && le <= 0.11 && le > bound {
				bound, fast = le, n
			}
			_, _ = fmt.Sscanf(line, name+"_count %g", &all)
		}
		slow += all - fast
	}
	return slow, nil
}

// awaitSlowDisk waits until a host has measured some slow writes or fsyncs.
func (d *drilling) awaitSlowDisk(h *rig.Host) {
	d.t.Helper()
	was, err := slowSyncs(h)
	require.NoError(d.t, err)
	var slow float64
	rig.Eventually(d.t, rig.ReadyWithin, fmt.Sprintf("host %d measures slow fsyncs", h.ID), func() error {
		if slow, err = slowSyncs(h); err == nil && slow < was+10 {
			err = fmt.Errorf("%g of them", slow-was)
		}
		return err
	})
	d.say("host %d shows %g writes and fsyncs of more than 100 ms in tierq_wal_write_seconds and "+
		"tierq_wal_fsync_seconds", h.ID, slow-was)
}

// drillSlowDisk is RB-12: the disk of the leader's host stands still for 150 ms, again and again.
func drillSlowDisk(d *drilling) {
	f := rig.LayFleet(d.t, 2, 1)
	disks := map[*rig.Host]*rig.Disk{}
	for _, h := range f.Full() {
		disks[h] = h.MountDisk()
	}
	f.StartAll()
	d.use(f)
	l := d.load("rb-12", nil)
	slow := f.LeaderHost("rb-12")
	d.at(slow)
	end := disks[slow].Slow(150*time.Millisecond, 20*time.Millisecond)
	d.awaitSlowDisk(slow)
	d.do("look")
	l.goesOn()
	end()
	d.say("the disk of host %d is as fast as before", slow.ID)
	d.do("over")
	l.finish()
}

// drillReadOnly is RB-1 where no publish finds a quorum in time, though there is a leader: the other hosts stand still for longer than a publish may have
// no outcome, and for less than an election takes.
func drillReadOnly(d *drilling) {
	f := rig.LayFleet(d.t, 2, 1)
	for _, h := range f.Hosts {
		h.Configure("profile: many-shards\n") // elections take 2 to 4 s
	}
	f.StartAll()
	d.use(f)
	l := d.load("rb-1", nil)
	rig.Eventually(d.t, rig.ReadyWithin, "publishes are refused with 0x6002", func() error {
		leader := f.LeaderHost("rb-1")
		d.at(f.Other(leader))
		was := refusals(leader, code.ReadOnlyDegraded)
		for _, h := range f.Hosts {
			if h != leader {
				h.Pause()
				defer h.Resume()
			}
		}
		if err := rig.Poll(1500*time.Millisecond, func() error {
			if refusals(leader, code.ReadOnlyDegraded) == was {
				return rig.ErrNotYet
			}
			return nil
		}); err != nil {
			return err
		}
		d.say("the hosts beside %d, which leads, do not move: publishes are refused with 0x6002", leader.ID)
		return nil
	})
	d.do("look")
	d.do("over")
	d.awaitState(f.LeaderHost("rb-1"), 0)
	l.finish()
}

// refusals is how many calls a host has refused with a code; 0 too if it does not say.
func refusals(h *rig.Host, c code.Code) (n float64) {
	page, _ := h.Get("/metrics")
	for line := range strings.Lines(string(page)) {
		if rest, ok := strings.CutPrefix(line, fmt.Sprintf("tierq_refusals_total{code=%q} ", c)); ok {
			n, _ = strconv.ParseFloat(strings.TrimSpace(rest), 64)
		}
	}
	return n
}
