package quiesce

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/health"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tcpinfo"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/network"
)

// quickHeartbeat is the pause between two host heartbeats while a link may be losing packets.
//
// A link that loses packets usually delivers quickly, but sometimes blocks a connection for seconds. At the normal rate
// of three heartbeats a second, this host would notice such a block too late.
const quickHeartbeat = 30 * time.Millisecond

// Heartbeats sends one host heartbeat to each other host's Raft port in each report interval, in place of the Raft
// heartbeats of all sleeping shards. The message shows that the Raft link works, measures its round trip, and says
// after which idle time the sender's replicas sleep. A host that runs an older version may send no host heartbeats, and
// may drop those that it gets. host/FORMAT.md#pulse has the wire format.
type Heartbeats struct {
	*env.Env
	peers  *peer.Peers
	roster *fleetview.Roster

	noSleep bool
	after   time.Duration // the idle time after which this host's replicas sleep

	// SetTransport sets the next two fields.
	transport  raftio.ITransport
	deployment uint64

	// onStops is called with the leaders that a host heartbeat reports as gone cold.
	onStops func(from uint64, stopped []peer.ShardReport)
	stops   *stopNotices

	mu    sync.Mutex
	last  map[uint64]heartbeat // by host
	lossy map[uint64]bool      // the hosts to which the connection loses many packets
}

// heartbeat is the last host heartbeat that has arrived from one host.
type heartbeat struct {
	at           time.Time
	sameIdleTime bool          // the sender's replicas sleep after the same idle time as this host's
	sent         uint64        // the sender's uptime in ms; 0 from an older host
	roundTrip    time.Duration // the round trip that this heartbeat has completed
}

// SetTransport gives the heartbeats their connections. It must be called before Run.
func (h *Heartbeats) SetTransport(t raftio.ITransport, deployment uint64) {
	h.transport, h.deployment = t, deployment
}

// AnnounceStop makes the next heartbeat to a host say that a leader has gone cold, and sends that heartbeat at once.
func (h *Heartbeats) AnnounceStop(to uint64, leader peer.ShardReport) { h.stops.add(to, leader) }

// IsHostHeartbeat reports whether a message is a host heartbeat, which belongs to no shard.
func IsHostHeartbeat(m *raftpb.Message) bool { return m.Type == raftpb.Ping && m.ShardID == 0 }

// receive reports whether a message is a host heartbeat, and records it if so.
func (h *Heartbeats) receive(source string, m *raftpb.Message) bool {
	if !IsHostHeartbeat(m) {
		return false
	}
	from, err := engine.ParseTarget(source)
	if err != nil || m.To != h.HostID {
		return true
	}
	_, _, known := h.roster.Book().Addresses(from)
	if known && len(m.Entries) > 0 {
		h.onStops(from, decodeStops(m.Entries))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if known {
		got := heartbeat{at: time.Now(), sameIdleTime: m.Hint == uint64(h.after.Milliseconds()), sent: m.LogIndex}
		// The sender has put one of this host's own timestamps into m.LogTerm (see echo). A timestamp that lies in the
		// future comes from an earlier process of this host, and is ignored.
		if now := h.stamp(); m.LogTerm != 0 && m.LogTerm <= now {
			got.roundTrip = time.Duration(now-m.LogTerm) * time.Millisecond
		}
		h.last[from] = got
	} else {
		delete(h.last, from)
	}
	return true
}

// stamp returns this host's uptime in ms, plus 1 so that it is never 0.
func (h *Heartbeats) stamp() uint64 { return uint64(h.Tasks.Uptime().Milliseconds()) + 1 }

// echo returns the value from which the host with the given id computes the round trip to this host. The value is the
// timestamp in that host's last heartbeat, plus the time since the heartbeat arrived here. This host sends the value in
// its next heartbeat, and the other host subtracts it from its own uptime. The result is 0 if no heartbeat with a
// timestamp has arrived recently.
func (h *Heartbeats) echo(to uint64) uint64 {
	last, ok := h.current(to)
	if !ok || last.sent == 0 {
		return 0
	}
	return last.sent + uint64(time.Since(last.at).Milliseconds())
}

// LongRoundTrips returns, by host, the round trips that are long enough to be worth a report. The delay of an overdue
// heartbeat counts as a round trip too, which shows a link that loses packets.
func (h *Heartbeats) LongRoundTrips() (trips map[uint64]time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, last := range h.last {
		since := time.Since(last.at)
		trip := max(last.roundTrip, since-h.ReportInterval)
		if last.sent == 0 || since >= h.Silence || trip < health.SlowRoundTrip/4 {
			continue
		}
		if trips == nil {
			trips = map[uint64]time.Duration{}
		}
		trips[id] = trip
	}
	return trips
}

func (h *Heartbeats) setLossy(to uint64, lossy bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if delete(h.lossy, to); lossy {
		h.lossy[to] = true
	}
}

// LossyLinks returns the hosts to which the Raft connection loses many packets.
func (h *Heartbeats) LossyLinks() []uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Keys(h.lossy))
}

// current returns a host's last heartbeat, and whether it has arrived recently, which is within the duration h.Silence.
func (h *Heartbeats) current(hostID uint64) (heartbeat, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	last, ok := h.last[hostID]
	return last, ok && time.Since(last.at) < h.Silence
}

// Arrive reports whether a host's heartbeats arrive, which shows that the Raft link from that host works.
func (h *Heartbeats) Arrive(hostID uint64) bool {
	_, ok := h.current(hostID)
	return ok
}

// sleepsAlike reports whether a host's heartbeats arrive, and its replicas sleep after the same idle time as this
// host's.
func (h *Heartbeats) sleepsAlike(hostID uint64) bool {
	last, ok := h.current(hostID)
	return ok && last.sameIdleTime
}

// Run keeps one sending goroutine for each other host until ctx ends. A link that hangs then holds up no other link.
func (h *Heartbeats) Run(ctx context.Context) {
	var senders sync.WaitGroup
	defer senders.Wait()
	stops := map[uint64]context.CancelFunc{}
	for ctx.Err() == nil {
		others := h.roster.Others()
		for id, stop := range stops {
			if !slices.Contains(others, id) {
				stop()
				delete(stops, id)
				h.stops.take(id)
			}
		}
		for _, id := range others {
			if stops[id] == nil {
				ctx, stop := context.WithCancel(ctx)
				stops[id] = stop
				senders.Go(func() { h.send(ctx, id) })
			}
		}
		task.Pause(ctx, h.ReportInterval)
	}
}

// send sends heartbeats to a host until ctx ends. A host that does not report is still dialled, though less often,
// because only the peer link between the two hosts may be cut.
func (h *Heartbeats) send(ctx context.Context, to uint64) {
	var tried time.Time
	for ctx.Err() == nil {
		alive, _ := h.roster.Alive(to)
		if address, ok := h.address(to); ok && (alive || time.Since(tried) >= h.Silence) {
			tried = time.Now()
			h.sendAt(ctx, to, address)
		}
		task.Pause(ctx, h.ReportInterval)
	}
}

func (h *Heartbeats) address(hostID uint64) (string, bool) {
	address, _, ok := h.roster.Book().Addresses(hostID)
	return address, ok && h.roster.FleetName() != ""
}

// hint returns the value of the Hint field in a host heartbeat to the given host. Normally that is how long a replica
// on this host must be idle before it sleeps, in ms. The receiver compares the value with its own setting. If they
// differ, it keeps awake the shards that it shares with this host.
//
// hint returns 0 to keep those shards awake in three cases: this host never lets replicas sleep, the receiver does not
// answer this host's reports, or this host is stalled. The leaders on a stalled host could not send Raft heartbeats.
func (h *Heartbeats) hint(to uint64) uint64 {
	if h.noSleep || !h.peers.Answers(to) || !h.roster.Condition(h.HostID).Works() {
		return 0
	}
	return uint64(h.after.Milliseconds())
}

// Batch returns a batch with one host heartbeat for a host.
func (h *Heartbeats) Batch(to uint64) raftpb.MessageBatch {
	return raftpb.MessageBatch{
		DeploymentId: h.deployment, BinVer: raftio.TransportBinVersion, SourceAddress: engine.Target(h.HostID),
		Requests: []raftpb.Message{
			{Type: raftpb.Ping, To: to, Hint: h.hint(to), LogIndex: h.stamp(), LogTerm: h.echo(to)},
		},
	}
}

// sendAt sends heartbeats on one connection, until that fails or the host's address changes. A failure is not logged,
// because the other host misses the heartbeats and reports that.
func (h *Heartbeats) sendAt(ctx context.Context, to uint64, address string) {
	var socket net.Conn
	var loss health.LossMeter
	conn, err := h.transport.GetConnection(network.WithDialHook(ctx, func(c net.Conn) { socket = c }), address)
	if err != nil {
		return
	}
	defer conn.Close()
	defer h.setLossy(to, false)
	for ctx.Err() == nil {
		if now, ok := h.address(to); !ok || now != address {
			return
		}
		loss.Take(tcpinfo.Retransmits(socket))
		h.setLossy(to, loss.Lossy())
		batch, more := h.Batch(to), h.stops.added.Next()
		batch.Requests[0].Entries = h.stops.take(to)
		if conn.SendMessageBatch(batch) != nil {
			return
		}
		pause := h.ReportInterval
		if loss.Unsure() {
			pause = min(pause, quickHeartbeat)
		}
		timer := time.NewTimer(pause)
		select {
		case <-more:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
	}
}
