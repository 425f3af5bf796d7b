package peer

import (
	"context"
	"maps"
	"net"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
)

// If a host does not answer this host and does answer a third host, the third host relays all calls to it
// (host/internal/health/DESIGN.md#relays). This file chooses the way, and tunnel.go makes the connections.

const (
	// directAnswers is how many calls in a row must pass the direct link before the relay ends. If the relay is needed
	// again within its linger, as on a link that loses packets, relapseAnswers must.
	directAnswers  = 2
	relapseAnswers = 50
	// relayLinger is how many silences the calls under way at the end of a relay get to finish.
	relayLinger = 10
)

// relay is the way of this host's calls to another host. Guarded by Peers.mu.
type relay struct {
	via     uint64 // the third host; 0: calls are direct
	works   bool   // a report has passed via
	watched bool   // watchDirect runs
	failed  uint64 // the last third host through which a report has failed
	direct  int    // how many calls in a row have passed the direct link during the relay
}

// answersDirectly says whether a host has answered a report within the silence, and without a relay.
func (o *other) answersDirectly(silence time.Duration) bool {
	return !o.relay.works && !o.answered.IsZero() && time.Since(o.answered) < silence && o.alive(silence)
}

// Relayed says whether this host's calls reach another host through a third one.
func (p *Peers) Relayed(hostID uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	o, ok := p.others[hostID]
	return ok && o.relay.works
}

// relayTo returns the field relay of a host's pool.
func (p *Peers) relayTo(hostID uint64) func() (uint64, dialFunc) {
	return func() (via uint64, _ dialFunc) {
		p.mu.Lock()
		if o, ok := p.others[hostID]; ok {
			via = o.relay.via
		}
		if p.mu.Unlock(); via == 0 {
			return 0, nil
		}
		return via, func(ctx context.Context, _ string) (net.Conn, error) { return p.dialTunnel(ctx, via, hostID) }
	}
}

// tryOtherWayLocked takes a report that got no answer. Direct and relayed reports take turns until one is answered.
func (p *Peers) tryOtherWayLocked(hostID uint64, o *other) {
	r := &o.relay
	switch silent := time.Since(later(o.answered, p.begun)) >= p.cfg.Silence; {
	case r.via != 0 && (silent || r.direct >= directAnswers):
		r.via, r.works, r.failed, r.direct = 0, false, r.via, 0
	case !silent || p.cfg.Progress == nil:
	default:
		if r.via = p.thirdHostLocked(hostID, r.failed); r.via != 0 {
			o.owed = true
			notify(p.repay)
		}
	}
}

// thirdHostLocked returns a host that answers this host, and has reported that another host answers it; 0 if there is
// none. The hosts after the one that has failed come first.
func (p *Peers) thirdHostLocked(to, failed uint64) (via uint64) {
	for _, id := range slices.Sorted(maps.Keys(p.others)) {
		o := p.others[id]
		if id == to || o.progress == nil || !o.answersDirectly(p.cfg.Silence) ||
			time.Since(o.reported) >= p.cfg.Silence || slices.Contains(o.progress.NoAnswer, to) {
			continue
		}
		if via == 0 || via <= failed && id > failed {
			via = id
		}
	}
	return via
}

// keepWayLocked takes an answered report.
func (p *Peers) keepWayLocked(hostID uint64, o *other) {
	r := &o.relay
	if r.via == 0 || r.works || p.closed {
		return
	}
	r.works = true
	via, watch := r.via, !r.watched
	r.watched = true
	p.log.Info("calls to a host go through a third host", zap.Uint64("peer", hostID), zap.Uint64("via", via))
	p.tasks.Go(func() {
		p.closeRoutes(hostID, func(key routeKey) bool { return key.via != via }) // Their calls hang.
		if watch {
			p.watchDirect(hostID)
		}
	})
}

func (p *Peers) closeRoutes(hostID uint64, which func(routeKey) bool) {
	for key, found := range p.pools.Range {
		if key.(poolKey).hostID == hostID {
			found.(*pool).closeRoutes(which)
		}
	}
}

// watchDirect ends a host's relay once the direct link works, and then closes the tunnels.
func (p *Peers) watchDirect(hostID uint64) {
	direct := &pool{store: p.cfg.TLS, dialTimeout: p.cfg.Silence}
	defer direct.close()
	ticker := time.NewTicker(p.cfg.Interval)
	defer ticker.Stop()
	for need, relayedAt := directAnswers, time.Now(); ; {
		select {
		case <-p.ctx.Done():
			return
		case <-ticker.C:
		}
		if !p.Relayed(hostID) {
			if time.Since(relayedAt) >= relayLinger*p.cfg.Silence && p.endWatch(hostID) {
				return
			}
			continue
		}
		relayedAt = time.Now()
		answered := p.answersAt(direct, hostID)
		if !answered {
			direct.close() // TCP would wait ever longer before it sends again.
		}
		if p.endRelay(hostID, answered, need) {
			p.log.Info("calls to a host are direct again", zap.Uint64("peer", hostID))
			need = relapseAnswers
		}
	}
}

// answersAt says whether a host answers a call by a pool within the silence.
func (p *Peers) answersAt(conns *pool, hostID uint64) bool {
	ctx, cancel := context.WithTimeout(p.ctx, p.cfg.Silence)
	defer cancel()
	_, base := p.Client(hostID)
	client := peerv1connect.NewPeerServiceClient(&http.Client{Transport: p.dialer(conns, hostID, "")}, base)
	resp, err := client.Hello(ctx, connect.NewRequest(p.helloTo(hostID)))
	return err == nil && resp.Msg.FleetId == p.cfg.Fleet()
}

// endRelay takes the outcome of a direct call. After need answers in a row it ends the relay, and returns true.
//
// A lossy link often delivers two answers in a row, and each change of route aborts calls. A relay that is needed again
// soon therefore needs relapseAnswers. If that relay fails, directAnswers are enough.
func (p *Peers) endRelay(hostID uint64, answered bool, need int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := &p.others[hostID].relay
	if r.direct++; !answered || !r.works {
		r.direct = 0
	}
	if r.direct < need {
		return false
	}
	r.via, r.works, r.direct = 0, false, 0
	return true
}

// endWatch closes a host's tunnels, and returns false if the host is relayed again.
func (p *Peers) endWatch(hostID uint64) bool {
	p.mu.Lock()
	r := &p.others[hostID].relay
	r.watched = r.via != 0
	ended := !r.watched
	if p.mu.Unlock(); ended {
		p.closeRoutes(hostID, func(key routeKey) bool { return key.via != 0 })
	}
	return ended
}
