package peer

import (
	"context"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
)

// Rest says whether a running replica could stop. Part of the format; do not renumber.
type Rest uint8

// The rests.
const (
	RestBusy    Rest = 0
	RestWilling Rest = 1 // the replica is idle
	RestWanted  Rest = 2 // and has been for long enough
)

// Cold is what the peer API asks and tells about the cold replicas of its host. The methods must not block.
type Cold interface {
	// Page returns at most limit changes after a number, and the number of the last one. A replica that is not cold
	// any more comes without Cold.
	Page(after uint64, limit int) (changes []ShardReport, to uint64, more bool)
	// Behind counts the replicas that wait for their turn to catch up.
	Behind() int
	// Changed is told the shards of which another host has reported a cold replica, or a stop.
	Changed(shards []uint64)
	// LastEntry returns the end of a replica's log, or an error if the replica has lost its log.
	LastEntry(shard, replica uint64) (index, term uint64, err error)
}

// coldPage bounds the cold replicas of one report, which then has about 150 KB.
const coldPage = 4096

// coldExchange is how far this host and another one have told each other of their cold replicas. Unlike the reports
// of running replicas, nothing is sent again after a failure. Guarded by Peers.mu.
type coldExchange struct {
	// What the other host has told.
	process uint64
	to      uint64
	shards  map[uint64]ShardReport
	more    bool
	behind  int

	// What it was told.
	told    uint64
	reached bool // the last report was answered
}

// page returns the next changes for the other host. A host that does not answer gets none.
func (x *coldExchange) page(c Cold) *peerv1.ColdPage {
	limit := 0
	if x.reached {
		limit = coldPage
	}
	changes, to, more := c.Page(x.told, limit)
	page := &peerv1.ColdPage{After: x.told, To: to, More: more, Behind: uint32(c.Behind())}
	for _, s := range changes {
		row := s.encode()
		row.Gone = !s.Cold
		page.Shards = append(page.Shards, row)
	}
	return page
}

// take takes a page of a process, and returns the shards that have changed.
func (x *coldExchange) take(process uint64, page *peerv1.ColdPage) (changed []uint64) {
	if x.process != process {
		x.process, x.to, x.shards = process, 0, map[uint64]ShardReport{}
	}
	x.more, x.behind = page.GetMore() || page.GetAfter() > x.to, int(page.GetBehind())
	if page.GetAfter() > x.to || page.GetTo() <= x.to {
		return nil
	}
	x.to = page.To
	for _, row := range page.Shards {
		if changed = append(changed, row.ShardId); row.Gone {
			delete(x.shards, row.ShardId)
			continue
		}
		s := decodeShard(row)
		s.Cold = true
		x.shards[s.Shard] = s
	}
	return changed
}

// takeCold follows takeReport. It returns up to which number this host has the changes of the reporting process, and
// the shards that have cooled or stopped.
func (p *Peers) takeCold(r *peerv1.ReportRequest) (to uint64, changed []uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := p.otherLocked(r.HostId)
	if o.processID != r.ProcessId {
		return 0, nil
	}
	changed = o.cold.take(r.ProcessId, r.Cold)
	for _, s := range r.Shards {
		if s.Gone {
			changed = append(changed, s.ShardId)
		}
	}
	return o.cold.to, changed
}

// TakeStops takes the cold leaders of a host that has told them another way, because its reports do not arrive.
func (p *Peers) TakeStops(hostID uint64, stopped []ShardReport) {
	var changed []uint64
	p.mu.Lock()
	o := p.otherLocked(hostID)
	for _, s := range stopped {
		if o.cold.shards == nil {
			o.cold.shards = map[uint64]ShardReport{}
		}
		if known, ok := o.cold.shards[s.Shard]; ok && known.Term > s.Term || o.shards[s.Shard].Term > s.Term {
			continue
		}
		delete(o.shards, s.Shard)
		o.cold.shards[s.Shard], changed = s, append(changed, s.Shard)
	}
	if p.mu.Unlock(); len(changed) > 0 && p.cfg.Cold != nil {
		p.cfg.Cold.Changed(changed)
	}
}

// ReadsStops says whether a host's version takes a leader's stop from a pulse.
func (p *Peers) ReadsStops(hostID uint64) bool {
	told, _ := p.toldProgress(hostID)
	return told != nil
}

// ColdBehind returns how many cold replicas of a host wait for their turn to catch up, as the host last reported.
// whole says whether the host has told of all its cold replicas.
func (p *Peers) ColdBehind(hostID uint64) (behind int, whole bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o, ok := p.others[hostID]
	if !ok {
		return 0, false
	}
	return o.cold.behind, o.cold.process != 0 && !o.cold.more
}

// Running returns the shards of which a host has last reported a running replica, in no order.
func (p *Peers) Running(hostID uint64) (shards []uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o, ok := p.others[hostID]; ok {
		for shard := range o.shards {
			shards = append(shards, shard)
		}
	}
	return shards
}

// Runs says whether Running has a shard.
func (p *Peers) Runs(hostID, shard uint64) (runs bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o, ok := p.others[hostID]; ok {
		_, runs = o.shards[shard]
	}
	return runs
}

// ForgetCold drops what the other hosts have told of a deleted shard.
func (p *Peers) ForgetCold(shard uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range p.others {
		delete(o.cold.shards, shard)
	}
}

// LastEntry asks a host where the log of its replica ends. Its errors are *code.Error.
func (p *Peers) LastEntry(ctx context.Context, hostID, shard, replica uint64) (index, term uint64, err error) {
	request := connect.NewRequest(&peerv1.LastEntryRequest{ShardId: shard, ReplicaId: replica})
	resp, err := peerv1connect.NewColdServiceClient(p.Client(hostID)).LastEntry(ctx, request)
	if err != nil {
		return 0, 0, FromConnect(err)
	}
	return resp.Msg.Index, resp.Msg.Term, nil
}

// coldService implements ColdService.
type coldService struct{ cold Cold }

func (s coldService) LastEntry(
	_ context.Context, r *connect.Request[peerv1.LastEntryRequest],
) (*connect.Response[peerv1.LastEntryResponse], error) {
	index, term, err := s.cold.LastEntry(r.Msg.ShardId, r.Msg.ReplicaId)
	if err != nil {
		return nil, ToConnect(err)
	}
	return connect.NewResponse(&peerv1.LastEntryResponse{Index: index, Term: term}), nil
}
