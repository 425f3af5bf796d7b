package scenario

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/health"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// host has the real rules of one host, and answers their questions from the world.
type host struct {
	w  *world
	id uint64

	down       bool
	downAt     time.Duration
	hangs      bool // its disk does
	hangsAt    time.Duration
	spare      uint64
	low        bool
	keepsHomes bool // its hand-overs of homes do not end

	roster    *fleetview.Roster
	client    *fleetview.Client
	standings *quarantine.Table
	planner   *moves.Planner
	mover     *moves.Mover
	events    *observer.ObservedLogs
}

func newHost(w *world, id uint64) *host {
	core, events := observer.New(zapcore.InfoLevel)
	log := zap.New(core)
	h := &host{w: w, id: id, spare: 1 << 40, events: events}
	status := fleetview.NewStatus(log, task.NewGroup())
	status.SetFormed()
	cache := fleetview.NewCache(fleetview.CacheOptions{
		Self: id, Log: log, Identity: &datadir.Identity{}, Status: status,
		Book: fleetview.NewAddressBook(nil, func(uint64, string) {}),
	})
	h.roster = fleetview.New(cache, fleetview.Options{
		Peers: reports{h}, Local: h, Disk: h, Silence: silence, Uptime: func() time.Duration { return w.now },
	})
	h.client = fleetview.NewClient(h.roster, fleetview.ClientOptions{Replica: catalogReplica{h}, Timeout: time.Minute})
	h.standings = &quarantine.Table{
		Roster: h.roster, Local: h, Peers: reports{h}, MaxLag: 2500,
		OwnDamaged:  func() []peer.DamagedReplica { return reports{h}.Damaged(id) },
		AwaitsState: func(uint64, queue.ReplicaID) bool { return false },
	}
	h.planner = &moves.Planner{
		Log: log, Roster: h.roster, Standings: h.standings, Catalog: w, CatalogPatience: 5 * time.Minute,
		CommandLevel: func(uint64) uint32 { return catalog.LevelKeep },
		HealsInPlace: func(uint64, queue.ReplicaID) bool { return false },
		StateBytes:   func(shard uint64) uint64 { return w.shards[shard].bytes },
		Watch:        &moves.Watch{Roster: h.roster, After: func() time.Duration { return w.repairAfter }},
		NowMs:        func() uint64 { return uint64(w.now.Milliseconds()) },
	}
	h.mover = &moves.Mover{Log: log, Roster: h.roster, Standings: h.standings, Catalog: w, Shards: h, OnLeave: h.leave}
	return h
}

func (h *host) leave(context.Context, uint64) error {
	if h.keepsHomes {
		return errors.New("a home is not handed over yet")
	}
	return nil
}

func (h *host) Spare() uint64 { return h.spare }
func (h *host) IsLow() bool   { return h.low }

// Headroom is that of a host whose low_space_bytes is 1 GiB, and that stores little.
func (h *host) Headroom() int64 {
	if h.low {
		return -1 << 30
	}
	return int64(h.spare) - 512<<20
}

func (h *host) SelfReplica(shard uint64) (queue.ReplicaID, bool) {
	if r, runs := h.w.running(h.id, shard); runs {
		return r.ID, true
	}
	return 0, false
}

func (h *host) OwnLeader(shard uint64) (queue.ReplicaID, uint64) {
	if _, runs := h.SelfReplica(shard); runs {
		return h.w.shards[shard].leader, 1
	}
	return 0, 0
}

func (h *host) HostOf(uint64, queue.ReplicaID) (uint64, bool) { return 0, false }
func (h *host) Withheld(uint64) (withheld, runs bool)         { return false, false }
func (h *host) FirstIndex(shard uint64) (uint64, error)       { return h.w.shards[shard].first, nil }
func (h *host) WouldFetch(shard uint64, _ queue.ReplicaID) bool {
	return h.w.shards[shard].bytes > 0
}

func (h *host) InSync(shard uint64, id queue.ReplicaID) bool {
	_, runs := h.w.running(h.w.replica(shard, id).HostID, shard)
	return runs && h.w.shards[shard].lag[id] == 0
}

func (h *host) Removed(uint64, queue.ReplicaID) {}

func (h *host) Applied(shard uint64) (uint64, bool) {
	r, runs := h.w.running(h.id, shard)
	return logEnd - h.w.shards[shard].lag[r.ID], runs && r.Birth != catalog.BirthWitness
}

func (h *host) Progress(shard uint64) (moves.Progress, error) {
	applied, full := h.Applied(shard)
	require.True(h.w.t, full, "only a full replica knows its progress")
	return moves.Progress{LastIndex: applied, LastTerm: 1, Applied: applied}, nil
}

func (h *host) Membership(_ context.Context, shard uint64) (moves.Membership, error) {
	return h.w.shards[shard].members, nil
}

// Change fails the test on a change at which the real engine would refuse, or end the process.
func (h *host) Change(_ context.Context, shard uint64, c moves.Change, r catalog.Replica, changeID uint64) error {
	s := h.w.shards[shard]
	m := &s.members
	require.Equal(h.w.t, m.ChangeID, changeID)
	require.NotContains(h.w.t, m.Removed, r.ID)
	m.ChangeID++
	switch c {
	case moves.AddNonVoting:
		require.Equal(h.w.t, catalog.BirthNonVoting, r.Birth)
		m.NonVoting[r.ID] = r.HostID
		h.w.say("shard %d: replica %d on host %d is added without a vote", shard, r.ID, r.HostID)
	case moves.AddWitness:
		require.Equal(h.w.t, catalog.BirthWitness, r.Birth)
		m.Witnesses[r.ID] = r.HostID
		h.w.say("shard %d: witness %d on host %d is added", shard, r.ID, r.HostID)
	case moves.Promote:
		require.Contains(h.w.t, m.NonVoting, r.ID)
		delete(m.NonVoting, r.ID)
		m.Full[r.ID] = r.HostID
		h.w.say("shard %d: replica %d gets a vote", shard, r.ID)
	case moves.Remove:
		require.NotEqual(h.w.t, s.leader, r.ID)
		delete(m.Full, r.ID)
		delete(m.NonVoting, r.ID)
		delete(m.Witnesses, r.ID)
		m.Removed = append(m.Removed, r.ID)
		h.w.say("shard %d: replica %d on host %d is removed", shard, r.ID, r.HostID)
	}
	if h.w.onChange != nil {
		h.w.onChange(shard, c, r)
	}
	return nil
}

func (h *host) CutFirstEntry(shard uint64) error {
	h.w.shards[shard].first = 2
	h.w.say("shard %d: the first entry is cut off the log", shard)
	return nil
}

func (h *host) Successor(shard uint64) (queue.ReplicaID, error) {
	s := h.w.shards[shard]
	for _, id := range h.w.voters(shard, s.members.Full) {
		if id != s.leader && h.standings.Stays(shard, id) && !h.standings.Withholds(shard, id) {
			return id, nil
		}
	}
	return 0, nil
}

func (h *host) HandOver(_ context.Context, shard uint64, to queue.ReplicaID) error {
	h.w.shards[shard].leader = to
	h.w.say("shard %d: replica %d takes the lead", shard, to)
	return nil
}

// catalogReplica lets a host propose at the catalog's leader.
type catalogReplica struct{ *host }

func (c catalogReplica) FullID() (queue.ReplicaID, bool) { return c.SelfReplica(catalog.ShardID) }
func (c catalogReplica) View() *catalog.View             { return c.w.view }
func (c catalogReplica) ReadIndex(context.Context) error { return nil }

func (c catalogReplica) Propose(_ context.Context, encoded []byte) ([]byte, error) {
	command, err := catalog.Decode(encoded)
	require.NoError(c.w.t, err)
	return catalog.EncodeResult(c.w.apply(command)), nil
}

// reports is what a host has heard of the other hosts. The last report of a host that is down stays.
type reports struct{ self *host }

func (r reports) Alive(id uint64) (bool, time.Duration) {
	if h := r.self.w.host(id); h.down {
		return false, r.self.w.now - h.downAt
	}
	if since, ok := r.self.w.unheard[[2]uint64{r.self.id, id}]; ok {
		return false, r.self.w.now - since
	}
	return true, 0
}

func (r reports) Answers(id uint64) bool {
	w := r.self.w
	return !w.host(id).down && !slices.Contains(w.cut, health.Link{From: r.self.id, To: id, Port: health.PeerPort})
}

func (r reports) Reported(id, shard uint64) (peer.ShardReport, bool) {
	w := r.self.w
	p, _ := w.view.Placement(shard)
	replica, ok := p.OnHost(id)
	if !ok || id == r.self.id || replica.State != catalog.ReplicaStarted {
		return peer.ShardReport{}, false
	}
	s := w.shards[shard]
	at := logEnd - s.lag[replica.ID]
	return peer.ShardReport{
		Shard: shard, Replica: uint64(replica.ID), Applied: at, LastIndex: at, LastTerm: 1,
		Leader: uint64(s.leader), Term: 1, StoredBytes: s.bytes,
	}, true
}

func (r reports) Signals(id uint64) (h health.Signals) {
	h.Pulses, h.Measured = true, true
	if h.Reported, _ = r.Alive(id); !h.Reported {
		return h
	}
	if other := r.self.w.host(id); other.hangs {
		h.DiskWait = r.self.w.now - other.hangsAt
	}
	for _, l := range r.self.w.cut {
		if l.To == id && l.Port == health.RaftPort {
			h.NoPulse = append(h.NoPulse, l.From)
		} else if l.To == id {
			h.NoReport = append(h.NoReport, l.From)
		}
	}
	for _, other := range r.self.w.hosts {
		if alive, _ := (reports{r.self.w.host(id)}).Alive(other.id); !alive {
			h.NoReport, h.NoPulse = append(h.NoReport, other.id), append(h.NoPulse, other.id)
		}
	}
	return h
}

func (r reports) Relayed(uint64) bool                 { return false }
func (r reports) LowSpace(id uint64) bool             { return r.self.w.host(id).low }
func (r reports) SpareBytes(id uint64) (uint64, bool) { return r.self.w.host(id).spare, true }
func (r reports) Headroom(id uint64) (int64, bool)    { return r.self.w.host(id).Headroom(), true }
func (r reports) Standings() []peer.StandingReport    { return r.self.w.standings }

func (r reports) Damaged(id uint64) []peer.DamagedReplica {
	return slices.DeleteFunc(slices.Clone(r.self.w.damaged), func(d peer.DamagedReplica) bool {
		return r.self.w.replica(d.Shard, queue.ReplicaID(d.Replica)).HostID != id
	})
}
