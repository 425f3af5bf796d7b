package fleet

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// Wake is Partition for a call that needs the partition to run: it starts a cold one.
func (m *Member) Wake(ctx context.Context, shard uint64) (*partition.Partition, error) {
	if _, cut := m.raft.Detour(shard); !cut && !m.Closing() {
		if err := m.raft.Cold().Wake(ctx, shard); err != nil {
			return nil, m.whyCold(shard, err)
		}
	}
	return m.Partition(shard)
}

// whyCold names the hosts that keep a shard from waking.
func (m *Member) whyCold(shard uint64, err error) error {
	if code.Is(err, code.NoLeader) {
		if hosts := m.SilentHosts(shard, true); hosts != "" {
			return &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200,
				Text: "the partition has no quorum (silent: host " + hosts + "): start a missing host"}
		}
	}
	return err
}

// Peek calls read with the partition of a shard on this host, running or cold, and returns false if there is none. It
// takes no barrier and wakes nothing. A wake waits until read has returned, and read must not keep a cold partition.
func (m *Member) Peek(shard uint64, read func(*partition.Partition)) bool {
	if part := m.Local(shard); part != nil {
		read(part)
		return true
	}
	return m.readCold(shard, nil, read)
}

func (m *Member) readCold(shard uint64, barrier error, read func(*partition.Partition)) bool {
	cold := m.raft.Cold()
	return cold.Is(shard) && !m.Withholds(m.id, shard) && cold.Read(shard, func(state *queue.QueueStateMachine) {
		p, _ := m.raft.Catalog().Placement(shard)
		own, _ := p.OnHost(m.id)
		read(partition.Cold(partition.ColdOptions{
			Shard: shard, Host: m.id, Self: own.ID, State: state, Raft: m.raft, Fleet: m, Lobby: &m.lobby, Barrier: barrier,
			Siblings: m.Siblings(shard),
		}))
	})
}

// Read is Wake for a call that only reads. A cold partition stays cold if a majority confirms that it is current, and
// its Barrier then returns at once. The rules of Peek hold for read.
func (m *Member) Read(ctx context.Context, shard uint64, read func(*partition.Partition) error) (err error) {
	if cold := m.raft.Cold(); cold.Is(shard) && !m.Closing() {
		brief, cancel := partition.Briefly(ctx)
		current, failure := cold.Confirm(brief, shard)
		cancel()
		if (current || failure != nil) && m.readCold(shard, failure, func(p *partition.Partition) { err = read(p) }) {
			return err
		}
	}
	part, err := m.Wake(ctx, shard)
	if err != nil {
		return err
	}
	return read(part)
}

// refusedWakePause is after how long a stream asks again for a wake that the host had no room for.
const refusedWakePause = 500 * time.Millisecond

// ForReceive returns the running partition that is to serve a receive, by the end of its wait. While the partition is
// cold and has nothing for the group, the receive waits without it. If it does to the end, the partition is nil, and
// the group and the error are the answer.
//
// A waiting receive is refused once its host reaches no majority of the partition's hosts. It also stops waiting for a
// stalled store, because even closing a Pebble snapshot can block on the disk.
func (m *Member) ForReceive(
	ctx context.Context, shard uint64, r api.Receive, end time.Time,
) (*partition.Partition, queue.GroupInfo, error) {
	if m.Local(shard) != nil {
		part, err := m.Partition(shard)
		if part == nil || !part.Withheld() {
			return part, queue.GroupInfo{}, err
		}
	}
	guest := m.lobby.Enter(shard, r.Consumer)
	defer m.lobby.Leave(guest)
	for due := false; ; {
		if err := m.detour(shard); err != nil {
			return nil, queue.GroupInfo{}, err
		}
		var v *partition.Vigil
		if !due {
			var err error
			if v, err = m.vigil(guest, shard, r); err != nil {
				return nil, queue.GroupInfo{}, err
			}
		}
		if v == nil || !m.lobby.Wait(guest, v.Group.ID) {
			part, err := m.Wake(ctx, shard)
			if !InStream(ctx) || !code.Is(err, code.Backpressure) {
				return part, queue.GroupInfo{}, err
			}
			// A stream waits for its turn. Its end and its next start would cost more than the wake.
			v = &partition.Vigil{For: refusedWakePause}
			if !time.Now().Add(v.For).Before(end) {
				return nil, v.Group, nil
			}
		}
		if !m.hasQuorum(shard, m.id) { // This host may be cut off from another home.
			return nil, v.Group, m.whyCold(shard, noQuorum())
		}
		if !time.Now().Before(end) {
			if _, _, _, ok := m.raft.Leader(shard); !ok && r.Wait > 0 {
				v.Refusal = noQuorum()
			}
			return nil, v.Group, v.Refusal
		}
		timer := time.NewTimer(min(time.Until(end), cmp.Or(v.For, time.Hour)))
		select {
		case <-guest.News:
			due = false
		case <-timer.C:
			due = time.Now().Before(end)
		case <-ctx.Done():
		}
		if timer.Stop(); ctx.Err() != nil {
			return nil, v.Group, &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: ctx.Err()}
		}
	}
}

// vigil is Partition.Vigil, and returns nil and no error also unless the partition is cold and current.
func (m *Member) vigil(guest *partition.Guest, shard uint64, r api.Receive) (v *partition.Vigil, err error) {
	cold, now := m.raft.Cold(), time.Now()
	if _, ok := cold.Note(shard); !ok || m.Closing() || cold.Behind(shard) || m.Withholds(m.id, shard) {
		return nil, nil
	}
	if v = m.lobby.Kept(shard, r.Group, now); v != nil && r.MinIndex == 0 {
		return v, nil
	}
	// The read may wait for as long as the disk hangs, and the consumer must turn to another host meanwhile.
	var found *partition.Vigil
	var failure error
	read := func() { m.readCold(shard, nil, func(p *partition.Partition) { found, failure = p.Vigil(r) }) }
	if err := m.coldReads.Read(read, func() error { return m.refuseStalled(shard) }); err != nil {
		return nil, err
	}
	if found != nil && !found.Group.Config.SingleActiveConsumer {
		m.lobby.Keep(guest, *found, now)
	}
	return found, failure
}

// refuseStalled returns nil unless this host is stalled.
func (m *Member) refuseStalled(shard uint64) error {
	if m.Works(m.id) {
		return nil
	}
	return cmp.Or(m.detour(shard), noQuorum())
}

// AwaitColdReads waits for the reads that receives have given up. Call it before the store closes.
func (m *Member) AwaitColdReads() { m.coldReads.Close() }

// coldHome is Partition.HomeHost for this host's cold replica; 0 without one.
func (m *Member) coldHome(shard uint64, group string) (host uint64) {
	now := time.Now()
	if host = m.lobby.KeptHome(shard, group, now); host == 0 {
		m.readCold(shard, nil, func(p *partition.Partition) {
			host = p.HomeHost(group)
			if _, known := p.State().GroupByName(group); known {
				m.lobby.KeepHome(shard, group, host, now)
			}
		})
	}
	return host
}

// Waiting returns the cold shards at which receives wait on this host, in no order.
func (m *Member) Waiting() []uint64 { return m.lobby.Shards() }

// Waiters returns the receives that wait on this host at a cold shard, by group.
func (m *Member) Waiters(shard uint64) map[queue.GroupID]home.Presence {
	return m.lobby.Presences(shard)
}

// QueueRests says whether all partitions of a queue are cold.
func (m *Member) QueueRests(q catalog.Queue) bool {
	return !slices.ContainsFunc(q.Shards, func(shard uint64) bool { return !m.raft.Cold().Rests(shard) })
}

// OnColdReport has the receives of some shards look whether this host's replica is still current.
func (m *Member) OnColdReport(shards []uint64) { m.lobby.TellOfOthers(shards) }

// unborn says whether a shard waits for its first use.
func (m *Member) unborn(shard uint64) bool {
	p := m.Placement(shard)
	return m.raft.Cold().On() && p.Unborn()
}

// ColdQuorum returns the quorum state and the copies of a cold shard that could elect a leader.
func (m *Member) ColdQuorum(shard uint64) (state, copies uint32) {
	p := m.Placement(shard)
	_, full := p.Voters()
	level := m.raft.Cold().Copies(shard)
	options, _ := m.Options(shard)
	switch copies = uint32(min(level, 2)); {
	case copies < 2 && options.Durability == queue.DurabilityStrict:
		return partition.QuorumReadOnly, copies
	case level < full:
		return partition.QuorumSoft, copies
	}
	return partition.QuorumHealthy, copies
}

// Active returns the shards that need attention, ascending: all of a small fleet, and else those that run somewhere.
func (m *Member) Active(v *catalog.View) []uint64 {
	if cold := m.raft.Cold(); cold.On() {
		return cold.Warm()
	}
	return v.Shards()
}
