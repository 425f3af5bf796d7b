package election

import (
	"context"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/peer"
)

// Options are the parts and callbacks that the types of this package use.
type Options struct {
	Engine    *engine.Engine
	Peers     *peer.Peers
	Roster    *fleetview.Roster
	Standings *quarantine.Table
	Tracker   *tracker.Tracker
	// OnEnded and OnHandOver are those of host.Config. Each may be nil.
	OnEnded    func(hostID uint64)
	OnHandOver func(ctx context.Context, shard uint64) (done func())
}

// campaign makes this host's replica start an election, by the TimeoutNow message with which the old leader would
// transfer its leadership. The message carries the term in which the leader was lost. If the shard has reached a later
// term meanwhile, Raft ignores the message.
func campaign(e *engine.Engine, s candidate, term uint64) {
	e.Log.Debug("an election begins at once", zap.Uint64("shard", s.shard), zap.Uint64("term", term))
	deferrals.Of(s.run).waive(time.Now())
	e.Inject(raftpb.Message{
		Type: raftpb.TimeoutNow, ShardID: s.shard, To: uint64(s.run.ID), From: uint64(s.oldLeader), Term: term,
	})
}
