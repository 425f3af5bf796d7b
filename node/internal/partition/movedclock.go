package partition

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/home"
)

// The calls of this file serve node/nodetest, which moves a host's clock. Each does at once what timers would do later.

// Work is home.Keeper.Work. A dead letter on its way to a dead-letter queue counts as behind, unless it is parked.
func (p *Partition) Work(ctx context.Context, group string) (home.Work, error) {
	if err := p.Barrier(ctx); err != nil {
		return home.Work{}, err
	}
	w, err := p.keeper.Work(ctx, group)
	if g, ok := p.reader.GroupByName(group); ok && g.Exports > 0 && p.ParkedExport(g.ID) == nil {
		w.Behind = true
	}
	return w, err
}

// clockSteps is how many commands that move the shard's clock commit together.
const clockSteps = 240

// FollowClock brings the shard's clock to the host's, an hour a command, and then fires and does the chores that
// are due. It goes on for as long as each commit comes within proposeTimeout.
func (p *Partition) FollowClock() error {
	k := &housekeeper{Partition: p, known: p.reader.Groups()}
	commit := func(commands []*queue.Retention) error {
		ctx, cancel := context.WithTimeout(context.Background(), proposeTimeout)
		defer cancel()
		return k.proposeAll(ctx, commands)
	}
	for {
		stamp := p.raft.Stamp()
		hours := (stamp - min(stamp, p.reader.Meta().Clock)) / queue.Hour
		steps := make([]*queue.Retention, min(hours+1, clockSteps))
		for i := range steps {
			steps[i] = &queue.Retention{Stamp: stamp}
		}
		if err := commit(steps); err != nil {
			return err
		}
		if p.reader.Meta().Clock >= stamp {
			break
		}
	}
	p.fireAll()
	for last := p.reader.Meta().Last; ; {
		s, err := k.plan(time.Now(), p.reader.Meta().Line)
		if err == nil {
			err = commit(s.commands)
		}
		if err != nil || !s.more && k.from == 0 && !p.unsiftedUpTo(last) {
			return err
		}
	}
}
