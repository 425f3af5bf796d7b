package peer

import (
	"slices"

	"github.com/tierq/tierq/host/peer/peerv1"
)

// StandingReport is a replica that is quarantined, disputed or unproven, as its host reports it.
type StandingReport struct {
	Shard, Replica              uint64
	Quarantined, Heal, Disputed bool
	Serving, Index              uint64
	Reason                      string
	// Stranded says that the replica leads, and that its log reaches no sound replica.
	Stranded bool
	Unproven bool
}

// Standings returns the standings that the other hosts last reported. A silent host's standings stay.
func (p *Peers) Standings() (all []StandingReport) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range p.others {
		all = append(all, o.standings...)
	}
	return all
}

// IgnoresStandings says whether a host has reported a version that knows no quarantine.
func (p *Peers) IgnoresStandings(hostID uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	o, ok := p.others[hostID]
	return ok && o.ignoresStandings
}

// ReportSoon sends the next reports without waiting for the interval. It does not block.
func (p *Peers) ReportSoon() { notify(p.soon) }

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (p *Peers) addStandings(r *peerv1.ReportRequest) {
	if p.cfg.Standings == nil {
		return
	}
	r.ReadsStandings = true
	for _, s := range p.cfg.Standings() {
		r.Standings = append(r.Standings, &peerv1.ReplicaStanding{
			ShardId: s.Shard, ReplicaId: s.Replica, Quarantined: s.Quarantined, Heal: s.Heal, Disputed: s.Disputed,
			ServingId: s.Serving, Index: s.Index, Reason: s.Reason, Stranded: s.Stranded, Unproven: s.Unproven,
		})
	}
}

func (p *Peers) takeStandingsLocked(o *other, r *peerv1.ReportRequest) {
	before := o.standings
	o.standings, o.ignoresStandings = nil, !r.ReadsStandings
	for _, s := range r.Standings {
		o.standings = append(o.standings, StandingReport{
			Shard: s.ShardId, Replica: s.ReplicaId, Quarantined: s.Quarantined, Heal: s.Heal, Disputed: s.Disputed,
			Serving: s.ServingId, Index: s.Index, Reason: s.Reason, Stranded: s.Stranded, Unproven: s.Unproven,
		})
	}
	if p.cfg.OnStandings != nil && !slices.Equal(before, o.standings) {
		p.cfg.OnStandings()
	}
}
