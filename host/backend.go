package host

import (
	"context"
	"slices"
	"sync"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/queue/code"
)

// peerBackend is what the peer API asks its host. The peer API calls it only after wire.
type peerBackend struct {
	h       *RaftHost
	encoded encodedView
}

var _ peer.Backend = (*peerBackend)(nil)

func (b *peerBackend) Identity() peer.Identity {
	h := b.h
	id := peer.Identity{HostID: h.cfg.HostID, Fleet: h.storage.Identity.Fleet()}
	members := h.storage.Identity.Members()
	if len(members) == 0 {
		members = h.cfg.catalogMembers()
	}
	for _, m := range members {
		id.Members = append(id.Members, peer.Member{Replica: uint64(m.ID), HostID: m.HostID, Birth: uint8(m.Birth)})
	}
	return id
}

// Hosts are those of the catalog and of the list.
func (b *peerBackend) Hosts() []uint64 { return b.h.roster.Others() }

func (b *peerBackend) CatalogAfter(ctx context.Context, version uint64) (uint64, []byte) {
	if err := b.h.roster.Await(ctx, version+1); err != nil || b.h.catalog.Unverified() {
		return version, nil
	}
	v := b.h.Catalog()
	return v.Version(), b.encoded.of(v)
}

func (b *peerBackend) ReadCatalog(ctx context.Context) (uint64, []byte, error) {
	v, err := b.read(ctx)
	if err != nil {
		return 0, nil, err
	}
	return v.Version(), b.encoded.of(v), nil
}

func (b *peerBackend) read(ctx context.Context) (*catalog.View, error) {
	if err := b.h.catalog.RefuseWithheld(); err != nil {
		return nil, err
	}
	if !b.h.catalog.Holds() {
		return nil, engine.NotReplica(catalog.ShardID)
	}
	return b.h.catalog.Read(ctx)
}

func (b *peerBackend) AwaitNews(ctx context.Context, version uint64) *peerv1.WatchCatalogResponse {
	if err := b.h.roster.Await(ctx, version+1); err != nil || b.h.catalog.Unverified() {
		return &peerv1.WatchCatalogResponse{Version: version}
	}
	return b.news(b.h.Catalog(), version)
}

func (b *peerBackend) ReadNews(ctx context.Context, version uint64) (*peerv1.WatchCatalogResponse, error) {
	v, err := b.read(ctx)
	if err != nil {
		return nil, err
	}
	return b.news(v, version), nil
}

// news sends the whole view after a change of the catalog's own replicas. A wrong replica may have been rebuilt while
// the asking host was down, and that host's view may have come from it.
func (b *peerBackend) news(v *catalog.View, known uint64) *peerv1.WatchCatalogResponse {
	changed, _ := v.ChangedSince(known)
	if commands, ok := v.CommandsSince(known); ok && !slices.Contains(changed, catalog.ShardID) {
		return &peerv1.WatchCatalogResponse{Version: v.Version(), Commands: commands}
	}
	return &peerv1.WatchCatalogResponse{Version: v.Version(), View: b.encoded.of(v)}
}

func (b *peerBackend) ProposeCatalog(ctx context.Context, command []byte) ([]byte, error) {
	c, err := catalog.Decode(command)
	if err != nil {
		return nil, code.New(code.Malformed, "%v", err)
	}
	if command, err = b.h.joiner.Admit(ctx, c, command); err != nil {
		return nil, err
	}
	r, err := b.h.catalog.ProposeHere(ctx, command)
	if err != nil {
		return nil, err
	}
	return catalog.EncodeResult(r), nil
}

func (b *peerBackend) Reports() ([]peer.ShardReport, uint64) {
	return b.h.runner.Reports(), b.h.Catalog().Version()
}

// Damaged also has the replicas that may be healed now, because a catalog leader of an older version rebuilds only
// damaged replicas.
func (b *peerBackend) Damaged() []peer.DamagedReplica {
	list := b.h.Damaged()
	for _, m := range b.h.planner.DueHeals(b.h.Catalog()) {
		if m.FromHost == b.h.cfg.HostID {
			list = append(list, peer.DamagedReplica{Shard: m.Shard, Replica: uint64(m.From)})
		}
	}
	return list
}

func (b *peerBackend) CopiesReported(hostID uint64, reports []peer.CopyReport) {
	b.h.tracker.OnReports(hostID, reports)
}

func (b *peerBackend) CopiesFor(hostID uint64) []peer.CopyReport {
	return b.h.tracker.ReportsFor(hostID)
}

func (b *peerBackend) CopiesEnded(hostID uint64) { b.h.tracker.OnDisconnect(hostID) }

func (b *peerBackend) ConnectionLost(hostID uint64) { b.h.crashes.OnConnectionLost(hostID) }

func (b *peerBackend) LowSpace() bool { return b.h.SpaceIsLow() }

func (b *peerBackend) ClockRefused() bool { return b.h.clock.Skewed() }

func (b *peerBackend) Refused(err error) { b.h.status.Refuse(err) }

// encodedView keeps the bytes of the view that was asked for last. Labels can make a view large, and every host without
// a replica of the catalog asks for the same one.
type encodedView struct {
	mu    sync.Mutex
	view  *catalog.View
	bytes []byte
}

// of returns the bytes of v, which nobody may change.
func (e *encodedView) of(v *catalog.View) []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.view != v {
		e.view, e.bytes = v, catalog.EncodeView(v)
	}
	return e.bytes
}
