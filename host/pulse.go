package host

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
)

// pulses stand in for the heartbeats of all sleeping shards: one message to each other host's Raft port in each report
// interval (host/FORMAT.md#pulse). A pulse shows that the Raft link works, and says after which idle time the sender's
// replicas sleep. A host that does not sleep sends none, and an older version drops them.
type pulses struct {
	h     *RaftHost
	after time.Duration

	// Set before the host starts.
	transport  raftio.ITransport
	deployment uint64

	mu   sync.Mutex
	last map[uint64]time.Time // by host: its last pulse with this host's idle time
}

func newPulses(h *RaftHost, after time.Duration) *pulses {
	return &pulses{h: h, after: after, last: map[uint64]time.Time{}}
}

// take reports whether a message from a source is a pulse, and notes it if so.
func (p *pulses) take(source string, m *raftpb.Message) bool {
	if m.Type != raftpb.Ping || m.ShardID != 0 {
		return false
	}
	from, err := ParseTarget(source)
	if err != nil || m.To != p.h.cfg.HostID {
		return true
	}
	_, _, known := p.h.book.addresses(from)
	p.mu.Lock()
	defer p.mu.Unlock()
	if known && m.Hint == uint64(p.after.Milliseconds()) {
		p.last[from] = time.Now()
	} else {
		delete(p.last, from)
	}
	return true
}

// heard says whether a host's Raft messages arrive, and its replicas sleep when this host's do.
func (p *pulses) heard(hostID uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last, ok := p.last[hostID]
	return ok && time.Since(last) < p.h.cfg.Silence
}

// run keeps one sender for each other host until ctx ends. A link that hangs then holds up no other link.
func (p *pulses) run(ctx context.Context) {
	var senders sync.WaitGroup
	defer senders.Wait()
	stops := map[uint64]context.CancelFunc{}
	for !p.h.cfg.NoSleep && ctx.Err() == nil {
		others := p.h.book.others(p.h.cfg.HostID)
		for id, stop := range stops {
			if !slices.Contains(others, id) {
				stop()
				delete(stops, id)
			}
		}
		for _, id := range others {
			if stops[id] == nil {
				ctx, stop := context.WithCancel(ctx)
				stops[id] = stop
				senders.Go(func() { p.send(ctx, id) })
			}
		}
		pause(ctx, p.h.cfg.Silence)
	}
}

// send sends pulses to a host while that host answers reports, until ctx ends.
func (p *pulses) send(ctx context.Context, to uint64) {
	for ctx.Err() == nil {
		if address, ok := p.address(to); ok {
			p.sendAt(ctx, to, address)
		}
		pause(ctx, p.h.cfg.ReportInterval)
	}
}

func (p *pulses) address(hostID uint64) (string, bool) {
	address, _, ok := p.h.book.addresses(hostID)
	return address, ok && p.h.peers.Answers(hostID)
}

// hint is this host's idle time in ms, or 0 while its engine stands still. Its leaders could not send heartbeats then,
// so their followers must wake and notice.
func (p *pulses) hint() uint64 {
	if p.h.stalled(max(p.h.cfg.Silence, p.h.sleep.election)) {
		return 0
	}
	return uint64(p.after.Milliseconds())
}

// sendAt sends pulses on one connection. A failure needs no report: the other host misses the pulses, and stays awake.
func (p *pulses) sendAt(ctx context.Context, to uint64, address string) {
	conn, err := p.transport.GetConnection(ctx, address)
	if err != nil {
		return
	}
	defer conn.Close()
	for ctx.Err() == nil {
		if now, ok := p.address(to); !ok || now != address {
			return
		}
		err := conn.SendMessageBatch(raftpb.MessageBatch{
			DeploymentId: p.deployment, BinVer: raftio.TransportBinVersion, SourceAddress: Target(p.h.cfg.HostID),
			Requests: []raftpb.Message{{Type: raftpb.Ping, To: to, Hint: p.hint()}},
		})
		if err != nil {
			return
		}
		pause(ctx, p.h.cfg.ReportInterval)
	}
}
