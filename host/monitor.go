package host

import (
	"context"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/health"
	"github.com/tierq/tierq/host/internal/quiesce"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/peer"
)

const (
	// monitorEvery is how often the monitor measures and judges.
	monitorEvery = 100 * time.Millisecond
	// frozenAfter is the gap between two rounds that shows a frozen process. Its disk is not to blame for that time.
	frozenAfter = 700 * time.Millisecond
	// An idle disk gets a write after probeAfter. While the writes of some host are slow, it gets one after probeSoon:
	// that host must be compared with current figures, and must be seen to recover.
	probeAfter = 4 * time.Second
	probeSoon  = 500 * time.Millisecond
)

// monitor measures this host's progress, has the roster judge the fleet, and passes changes on
// (internal/health/DESIGN.md).
type monitor struct {
	*env.Env
	engine     *engine.Engine
	peers      *peer.Peers
	roster     *fleetview.Roster
	tracker    *tracker.Tracker
	heartbeats *quiesce.Heartbeats
	onHealth   func() // Config.OnHealth

	progress atomic.Pointer[peer.Progress]
	probing  atomic.Int64 // the uptime at which the probe under way began; 0: none is

	// Only run uses these two.
	overload   health.OverloadDetector
	overloaded bool
}

// report returns the last measurements.
func (m *monitor) report() peer.Progress {
	if p := m.progress.Load(); p != nil {
		return *p
	}
	return peer.Progress{}
}

// run measures and judges until ctx ends.
func (m *monitor) run(ctx context.Context) {
	last, skewed, pause := m.Tasks.Uptime(), false, min(monitorEvery, m.Silence/4)
	for awake := last; ctx.Err() == nil; task.Pause(ctx, pause) {
		now := m.Tasks.Uptime()
		if now-last > frozenAfter {
			awake = now
		}
		m.setOverloaded(m.overload.Take(now, now-last-pause))
		last = now
		m.measure(now, awake)
		was, is := m.roster.Judge()
		if is.Of(m.HostID).Cause == health.Links {
			m.tracker.NoteBadLinks()
		}
		wasSkewed := skewed
		if skewed = m.engine.Clock.Skewed(); skewed != wasSkewed {
			m.peers.ReportSoon()
		}
		if !is.Same(was) || skewed != wasSkewed {
			m.changed(was, is)
		}
	}
}

// setOverloaded acts on the beginning or the end of an overload.
func (m *monitor) setOverloaded(overloaded bool) {
	if overloaded == m.overloaded {
		return
	}
	m.overloaded = overloaded
	m.engine.SetOverloaded(overloaded)
	timeout := zap.Duration("election_timeout", time.Duration(m.engine.CurrentElectionTicks())*m.RTT)
	if overloaded {
		m.Log.Warn("this host is short of CPU, and its work runs late: give it more cores or memory, or less load",
			event.Is("host-overloaded"), timeout)
	} else {
		m.Log.Info("this host's work runs in time again", event.Is("host-overload-ended"), timeout)
	}
}

// measure takes this host's measurements. No wait counts from before awake.
func (m *monitor) measure(now, awake time.Duration) {
	var w health.Work
	var idle time.Duration
	w.DiskWait, w.EngineWait = m.engine.Waits(awake)
	w.EngineWait = m.overload.EngineWait(now, w.EngineWait)
	w.WriteTime, idle = m.engine.WriteMeter().Read(now)
	if began := time.Duration(m.probing.Load()); began != 0 {
		w.DiskWait = max(w.DiskWait, now-max(began, awake))
	} else if idle >= probeAfter || idle >= probeSoon && m.roster.Verdict().SlowWrites {
		m.probing.Store(int64(now))
		m.Tasks.Go(func(context.Context) { m.probe(now) })
	}
	m.progress.Store(&peer.Progress{Work: w, RoundTrips: m.heartbeats.LongRoundTrips(), Lossy: m.heartbeats.LossyLinks()})
}

// probe times a write on an idle disk. A write that fails is left to the log and the store, which meet the same fault.
func (m *monitor) probe(began time.Duration) {
	if err := datadir.Probe(m.DataDir); err != nil {
		m.Log.Debug("the probe of the disk has failed", zap.Error(err))
	}
	m.engine.WriteMeter().Wrote(began, m.Tasks.Uptime(), 0)
	m.probing.Store(0)
}

// changed acts on a new verdict, or on the beginning or end of the refusal of this host's clock.
func (m *monitor) changed(was, is *health.Verdict) {
	self := m.HostID
	m.engine.SetStalled(is.Of(self).State == health.Stalled)
	slow := map[uint64]bool{}
	for _, id := range append(m.roster.Others(), self) {
		if is.Of(id).State == health.Slow {
			slow[id] = true
		}
		m.logChange(id, was.Of(id), is.Of(id))
	}
	m.tracker.SetSlowHosts(slow)
	if was.Of(self).State != is.Of(self).State {
		m.peers.ReportSoon()
	}
	if m.onHealth != nil {
		m.onHealth()
	}
}

func (m *monitor) logChange(hostID uint64, was, is health.Condition) {
	switch {
	case is.Sick() && (is.State != was.State || is.Cause != was.Cause):
		m.Log.Warn("a host is degraded: its leaders and homes move to healthy hosts", event.Is("host-sick"),
			zap.Uint64("of", hostID), zap.Stringer("state", is.State), zap.String("cause", string(is.Cause)),
			zap.Duration("delay", is.Delay.Round(time.Millisecond)))
	case was.Sick() && is.State == health.Healthy:
		m.Log.Info("a host is healthy again", event.Is("host-healthy"), zap.Uint64("of", hostID))
	}
}
