package election

import (
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/tracker"
)

// Observer watches the Raft messages of this host, and speeds up the elections that dragonboat would leave to a
// timeout. It changes and drops no message.
type Observer struct {
	*env.Env
	engine  *engine.Engine
	tracker *tracker.Tracker
}

// NewObserver returns an Observer. The transport must call Received and Sent.
func NewObserver(e *env.Env, o Options) *Observer {
	return &Observer{Env: e, engine: o.Engine, tracker: o.Tracker}
}

// Received takes a message that the engine is about to get. It does not block.
func (o *Observer) Received(m *raftpb.Message) {
	o.noteCandidate(m)
	o.repeatTimeoutNow(m)
}

// timeoutNowEvery is how often a replica is told again that it is to take the lead.
const timeoutNowEvery = 25 * time.Millisecond

// repeatTimeoutNow takes a message that the engine is about to get. The engine ignores a leader's only TimeoutNow while the
// replica has entries to apply, and the shard then stands still until the leader gives up. So the replica gets the
// message again, for the first half of that time.
func (o *Observer) repeatTimeoutNow(m *raftpb.Message) {
	if m.Type != raftpb.TimeoutNow {
		return
	}
	again := raftpb.Message{Type: m.Type, ShardID: m.ShardID, To: m.To, From: m.From, Term: m.Term}
	end := time.Now().Add(time.Duration(o.ElectionTicks) * o.RTT / 2)
	if !o.engine.Enter() {
		return
	}
	go func() { // The host's close waits at the gate.
		defer o.engine.Leave()
		for time.Sleep(timeoutNowEvery); time.Now().Before(end); time.Sleep(timeoutNowEvery) {
			if leader, term := o.engine.OwnLeader(again.ShardID); uint64(leader) != again.From || term != again.Term {
				return
			}
			o.engine.Inject(again)
		}
	}()
}
