package peer

import (
	"math"
	"time"

	"github.com/tierq/tierq/host/internal/health"
	"github.com/tierq/tierq/host/peer/peerv1"
)

// Progress is how this host's disk, engine and Raft links get on.
type Progress struct {
	Work health.Work
	// RoundTrips has the round trips to the other hosts' Raft ports. Short ones may be left out.
	RoundTrips map[uint64]time.Duration
	// Lossy names the hosts to whose Raft port many packets are lost.
	Lossy []uint64
}

func toMs(d time.Duration) uint32    { return uint32(min(max(d.Milliseconds(), 0), math.MaxUint32)) }
func fromMs(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }

// ownProgress is nil without Config.Progress, as in the report of an older version.
func (p *Peers) ownProgress() *peerv1.Progress {
	if p.cfg.Progress == nil {
		return nil
	}
	own, hosts := p.cfg.Progress(), p.cfg.Backend.Hosts()
	out := &peerv1.Progress{
		DiskWaitMs: toMs(own.Work.DiskWait), EngineWaitMs: toMs(own.Work.EngineWait), WriteMs: toMs(own.Work.WriteTime),
		RoundTripMs: map[uint64]uint32{}, Relays: map[uint64]uint64{}, Lossy: own.Lossy,
	}
	for id, trip := range own.RoundTrips {
		out.RoundTripMs[id] = toMs(trip)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range hosts {
		o := p.others[id]
		if o == nil || !o.answersDirectly(p.cfg.Silence) {
			out.NoAnswer = append(out.NoAnswer, id)
		}
		if o != nil && o.relay.works {
			out.Relays[id] = o.relay.via
		}
	}
	return out
}

// Signals returns what a host, which may be this one, has last reported of its progress and of the hosts that it
// misses. The caller must not change the slices.
func (p *Peers) Signals(hostID uint64) health.Signals {
	hearing := p.Hearing(hostID)
	s := health.Signals{Pulses: p.Pulses(hostID), NoPulse: hearing.NoPulse, NoReport: hearing.NoReport}
	s.Process = p.Process(hostID)
	var told *peerv1.Progress
	if told, s.Reported = p.toldProgress(hostID); !s.Reported {
		return s
	}
	s.Work = health.Work{
		DiskWait: fromMs(told.GetDiskWaitMs()), EngineWait: fromMs(told.GetEngineWaitMs()),
		WriteTime: fromMs(told.GetWriteMs()),
	}
	s.Measured, s.Relays, s.Lossy = told != nil, told.GetRelays(), told.GetLossy()
	for id, ms := range told.GetRoundTripMs() {
		if fromMs(ms) < health.SlowRoundTrip {
			continue // No rule reads it, and a fleet in several regions has thousands of them.
		}
		if s.RoundTrips == nil {
			s.RoundTrips = map[uint64]time.Duration{}
		}
		s.RoundTrips[id] = fromMs(ms)
	}
	return s
}

func (p *Peers) toldProgress(hostID uint64) (told *peerv1.Progress, current bool) {
	if hostID == p.cfg.HostID {
		return p.ownProgress(), true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	o, ok := p.others[hostID]
	if !ok {
		return nil, false
	}
	return o.progress, time.Since(o.reported) < p.cfg.Silence && o.alive(p.cfg.Silence)
}
