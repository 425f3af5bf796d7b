package peer

import (
	"time"

	"github.com/tierq/tierq/host/peer/peerv1"
)

// The phases of a catch-up that a host sets. Its fetcher adds "copying" and "building". Part of the format.
const (
	PhaseWaiting   = "waiting" // for a turn, a source or room; no log is held
	PhaseListing   = "listing"
	PhaseSwitching = "switching"
	PhaseReplaying = "replaying"
	PhaseGivenUp   = "given_up" // the replica needs Raft's stream, or a rebuild
)

// FetchProgress says how far a replica has come with the fetch of a state.
type FetchProgress struct {
	Phase string
	// Steps changes whenever any work gets done.
	Steps uint64
	// FetchedBytes is the part of MissingBytes that has arrived. ReusedBytes were on the replica's disk already.
	MissingBytes, FetchedBytes, ReusedBytes uint64
	Sources                                 []FetchSource
}

// FetchSource is a host that a fetch has asked.
type FetchSource struct {
	Host, Bytes uint64
	// LeftOut says why the host is no longer asked; empty while the host is in use.
	LeftOut string
}

// FetchReport is a replica that catches up beside Raft.
type FetchReport struct {
	Host, Shard, Replica uint64
	// Heal says that the replica's own state is wrong or damaged.
	Heal bool
	FetchProgress
	BytesPerSecond uint64
	// Reason explains PhaseWaiting and PhaseGivenUp.
	Reason string
}

// Invitation is a leader's word that its log does not reach a replica, and that the replica should fetch a state.
type Invitation struct {
	Shard, Replica uint64
	// First is the first entry of the leader's log.
	First uint64
	// HeldFrom is the applied index from which the leader keeps its log; 0 until the replica reports that it lists.
	HeldFrom uint64
}

// CatchUp is what a host reports of catch-up. Its slices must not be changed.
type CatchUp struct {
	// Able says that the host fetches states and serves them.
	Able        bool
	Fetches     []FetchReport
	Invitations []Invitation
}

// CatchUp returns what a host last reported of catch-up, and the report's age. Without a report the age is endless.
func (p *Peers) CatchUp(hostID uint64) (c CatchUp, age time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o, ok := p.others[hostID]; ok {
		return o.catchUp, time.Since(o.reported)
	}
	return c, time.Since(time.Time{})
}

func (p *Peers) addCatchUp(r *peerv1.ReportRequest) {
	if p.cfg.CatchUp == nil {
		return
	}
	c := p.cfg.CatchUp()
	r.FetchesStates = c.Able
	for _, f := range c.Fetches {
		row := &peerv1.ReplicaFetch{
			ShardId: f.Shard, ReplicaId: f.Replica, Heal: f.Heal, Phase: f.Phase, Reason: f.Reason, Steps: f.Steps,
			MissingBytes: f.MissingBytes, FetchedBytes: f.FetchedBytes, ReusedBytes: f.ReusedBytes,
			BytesPerSecond: f.BytesPerSecond,
		}
		for _, s := range f.Sources {
			source := &peerv1.ReplicaFetch_Source{HostId: s.Host, Bytes: s.Bytes, LeftOut: s.LeftOut}
			row.Sources = append(row.Sources, source)
		}
		r.Fetches = append(r.Fetches, row)
	}
	for _, i := range c.Invitations {
		r.Invitations = append(r.Invitations,
			&peerv1.Invitation{ShardId: i.Shard, ReplicaId: i.Replica, FirstIndex: i.First, HeldFrom: i.HeldFrom})
	}
}

func (p *Peers) takeCatchUpLocked(o *other, r *peerv1.ReportRequest) {
	c := CatchUp{Able: r.FetchesStates}
	for _, f := range r.Fetches {
		row := FetchReport{
			Host: r.HostId, Shard: f.ShardId, Replica: f.ReplicaId, Heal: f.Heal, Reason: f.Reason,
			BytesPerSecond: f.BytesPerSecond,
			FetchProgress: FetchProgress{Phase: f.Phase, Steps: f.Steps,
				MissingBytes: f.MissingBytes, FetchedBytes: f.FetchedBytes, ReusedBytes: f.ReusedBytes},
		}
		for _, s := range f.Sources {
			row.Sources = append(row.Sources, FetchSource{Host: s.HostId, Bytes: s.Bytes, LeftOut: s.LeftOut})
		}
		c.Fetches = append(c.Fetches, row)
	}
	for _, i := range r.Invitations {
		c.Invitations = append(c.Invitations,
			Invitation{Shard: i.ShardId, Replica: i.ReplicaId, First: i.FirstIndex, HeldFrom: i.HeldFrom})
	}
	if o.catchUp = c; p.cfg.OnCatchUp != nil && len(c.Fetches)+len(c.Invitations) > 0 {
		p.cfg.OnCatchUp()
	}
}
