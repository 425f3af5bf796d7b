package partition

import (
	"context"
	"sync"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// leads says whether this host leads the shard now, as far as it knows.
func (p *Partition) leads() bool {
	r, _, _, ok := p.raft.Leader()
	return ok && r == p.self
}

// MustLead returns nil if this host leads the shard. Otherwise the refusal names the leader's host, if one is known.
func (p *Partition) MustLead() error {
	switch leader, host, _, ok := p.raft.Leader(); {
	case !ok:
		return &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200}
	case leader != p.self:
		return p.fleet.Elsewhere(host, &code.Error{Code: code.StaleLeader, Effect: code.EffectNone, RetryAfterMs: 50})
	}
	return nil
}

// LeaderChanged takes up the shard's leader, 0 if there is none. It does not block. Call it once at a time.
func (p *Partition) LeaderChanged(leader queue.ReplicaID, term uint64) {
	if leader != 0 {
		if p.leadership.elected(term) {
			p.level.elected()
			go p.batcher.leaderChanged() // It proposes and answers, which must not run under the caller's locks.
			if woken := p.woken.Swap(false); leader == p.self && !woken {
				p.log.Info("this host leads", event.Is("leader"), zap.Uint64("term", term))
			}
		}
		p.heardOfLeader()
		p.keeper.LeaderKnown()
	}
	p.level.leader(leader != 0, p.boot())
	p.Nudge()
}

// leadership tells when a shard gets another leader. What was proposed through the former one may never be answered: the engine
// forwards a proposal once, and a leader that is replaced, or dies, or hands over, drops it silently. Who may propose the same
// bytes again need not wait for the deadline to learn that. The zero value is ready to use.
type leadership struct {
	mu   sync.Mutex
	term uint64
	ctx  context.Context // ends with the present leader
	end  context.CancelFunc
}

// current returns a context that ends when another leader is known.
func (l *leadership) current() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.currentLocked()
}

// of is current for a term that the engine has named. The news of that very term must not end the context, so the
// context of a term that is still to be told never ends.
func (l *leadership) of(term uint64) context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term > l.term {
		return context.Background()
	}
	return l.currentLocked()
}

func (l *leadership) currentLocked() context.Context {
	if l.ctx == nil {
		l.ctx, l.end = context.WithCancel(context.Background())
	}
	return l.ctx
}

// elected notes that a leader is known, of a term, and says whether that is news.
func (l *leadership) elected(term uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term <= l.term {
		return false
	}
	l.term = term
	l.currentLocked()
	l.end()
	l.ctx = nil
	return true
}
