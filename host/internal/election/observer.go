package election

import (
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/tracker"
)

// Observer watches the Raft messages of this host, and speeds up the elections that dragonboat would leave to a
// timeout. It drops no message, and changes only the vote requests of a standby.
type Observer struct {
	*env.Env
	engine    *engine.Engine
	roster    *fleetview.Roster
	standings *quarantine.Table
	tracker   *tracker.Tracker
}

// NewObserver returns an Observer. The transport must call Received and Sent.
func NewObserver(e *env.Env, o Options) *Observer {
	return &Observer{Env: e, engine: o.Engine, roster: o.Roster, standings: o.Standings, tracker: o.Tracker}
}

// Received takes a message that the engine is about to get. It does not block.
func (o *Observer) Received(m *raftpb.Message) {
	o.noteCandidate(m)
	o.repeatTimeoutNow(m)
}

// timeoutNowEvery is the pause between two repeats of a TimeoutNow message.
const timeoutNowEvery = 25 * time.Millisecond

// repeatTimeoutNow repeats a leader's TimeoutNow message to the local replica, for half an election timeout. The leader
// sends that message only once, and dragonboat ignores it while the replica has entries to apply. The shard would then
// accept no proposal until the leader gives the transfer up.
func (o *Observer) repeatTimeoutNow(m *raftpb.Message) {
	if m.Type != raftpb.TimeoutNow {
		return
	}
	if run, ok := o.engine.Replica(m.ShardID); ok {
		deferrals.Of(run).waive(time.Now()) // The leader has chosen this replica.
	}
	again := raftpb.Message{Type: m.Type, ShardID: m.ShardID, To: m.To, From: m.From, Term: m.Term}
	end := time.Now().Add(time.Duration(o.ElectionTicks) * o.RTT / 2)
	if !o.engine.Enter() {
		return
	}
	go func() { // Engine.Close waits for this goroutine.
		defer o.engine.Leave()
		for time.Sleep(timeoutNowEvery); time.Now().Before(end); time.Sleep(timeoutNowEvery) {
			if leader, term := o.engine.OwnLeader(again.ShardID); uint64(leader) != again.From || term != again.Term {
				return
			}
			o.engine.Inject(again)
		}
	}()
}
