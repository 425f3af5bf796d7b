package peer

import (
	"context"
	"strconv"
	"sync"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/peer/peerv1"
)

// Lineage is what hellos and reports exchange so that an older copy of a data directory is found. Its methods must not
// block or call Peers.
type Lineage interface {
	// Own returns this directory's lineage, or only its present run unless whole. It may be nil.
	Own(whole bool) *peerv1.Lineage
	// Seen returns the newest point of another host. It may be nil.
	Seen(hostID uint64) *peerv1.Point
	// Follow takes the lineage in a report, which may be nil, and says whether the report counts.
	Follow(hostID uint64, l *peerv1.Lineage) bool
	// Answered takes the point, which may be nil, that another host remembered of this host at some time after asked.
	Answered(hostID uint64, seen *peerv1.Point, asked time.Time)
	// Outdated says why this directory was found outdated; "" if it was not.
	Outdated() string
}

// noLineage stands in if Config has none.
type noLineage struct{}

func (noLineage) Own(bool) *peerv1.Lineage                  { return nil }
func (noLineage) Seen(uint64) *peerv1.Point                 { return nil }
func (noLineage) Follow(uint64, *peerv1.Lineage) bool       { return true }
func (noLineage) Answered(uint64, *peerv1.Point, time.Time) {}
func (noLineage) Outdated() string                          { return "" }

func (p *Peers) lineage() Lineage {
	if p.cfg.Lineage == nil {
		return noLineage{}
	}
	return p.cfg.Lineage
}

func (p *Peers) helloTo(hostID uint64) *peerv1.HelloRequest {
	return &peerv1.HelloRequest{HostId: p.cfg.HostID, ProcessId: p.processID, Seen: p.lineage().Seen(hostID)}
}

// maxRefusalBytes bounds the refusal that is kept of a host.
const maxRefusalBytes = 2 << 10

// takeHello takes up what a hello tells, and returns the point that this host remembers of the caller. Anybody may say
// hello, so only a host of this fleet counts.
func (p *Peers) takeHello(r *connect.Request[peerv1.HelloRequest]) *peerv1.Point {
	m := r.Msg
	if p.admit(r.Header()) != nil || r.Header().Get(hostHeader) != strconv.FormatUint(m.HostId, 10) {
		return nil
	}
	p.lineage().Answered(m.HostId, m.Seen, time.Now())
	if m.Refusal != "" && len(m.Refusal) <= maxRefusalBytes {
		p.noteRefusal(m.HostId, m.Refusal)
	}
	return p.lineage().Seen(m.HostId)
}

func (p *Peers) noteRefusal(hostID uint64, why string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o, ok := p.others[hostID]; ok && o.refusal != why {
		o.refusal = why
		p.log.Error("a process of another host has refused to run", event.Is("host-refused"),
			zap.Uint64("peer", hostID), zap.String("error", why))
	}
}

// Refusal returns why a host's last process has refused to run, as that process said; "" if the host has reported
// since, or has said nothing.
func (p *Peers) Refusal(hostID uint64) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o, ok := p.others[hostID]; ok {
		return o.refusal
	}
	return ""
}

// TellRefusal tells the other hosts why this process ends. It returns when all have answered, or ctx ends.
func (p *Peers) TellRefusal(ctx context.Context, why string) {
	var told sync.WaitGroup
	for _, hostID := range p.cfg.Backend.Hosts() {
		told.Go(func() {
			hello := &peerv1.HelloRequest{HostId: p.cfg.HostID, ProcessId: p.processID, Refusal: why}
			if _, err := p.Service(hostID).Hello(ctx, connect.NewRequest(hello)); err != nil {
				p.log.Debug("a host was not told of the refusal", zap.Uint64("peer", hostID), zap.Error(err))
			}
		})
	}
	told.Wait()
}
