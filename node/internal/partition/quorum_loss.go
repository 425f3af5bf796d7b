package partition

import (
	"context"
	"sync"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// quorumLoss ends the waits for the proposals in flight, which no quorum will answer. The zero value is ready to use.
// Safe for concurrent use.
type quorumLoss struct {
	mu  sync.Mutex
	ctx context.Context
	end context.CancelFunc
}

// next returns a context that ends with the next call of declare.
func (l *quorumLoss) next() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx == nil {
		l.ctx, l.end = context.WithCancel(context.Background())
	}
	return l.ctx
}

func (l *quorumLoss) declare() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx != nil {
		l.end()
		l.ctx = nil
	}
}

// answerWaiting runs repeatedly while a read-only partition has a late proposal. If the quorum is lost, it refuses the
// publishes that wait for their turn, and ends the proposed ones with an unknown outcome. A quorum that is only slow
// will store them all, and a refusal would make their producers send them again.
//
// The quorum counts as lost only if hosts are silent or a quorum read fails.
func (p *Partition) answerWaiting() {
	if lost := p.fleet.NoQuorum(p.shard); lost != nil {
		p.batcher.refuseWaiting(lost)
		p.loss.declare()
	} else if err := p.mayCommit(); err != nil {
		p.batcher.refuseWaiting(p.readOnly())
	}
}

// readOnly is the refusal of a publish while commits are late.
func (p *Partition) readOnly() error {
	return &code.Error{Code: code.ReadOnlyDegraded, Effect: code.EffectNone, RetryAfterMs: readOnlyRetry,
		Text: "the partition has no quorum for writes in time" + p.silent() +
			", nothing was stored: repeat after a pause"}
}

// mayPropose refuses the publishes of a strict queue that has lost its second copy while they waited for their turn.
// They would otherwise be stored on one disk, and get an unknown outcome.
func (p *Partition) mayPropose() error {
	if p.reader.Meta().Options.Durability == queue.DurabilityStrict && p.raft.InSync() < 2 {
		return tooFewCopies()
	}
	return nil
}

func tooFewCopies() error {
	return &code.Error{Code: code.InSyncNotEnough, Effect: code.EffectNone, RetryAfterMs: 500}
}
