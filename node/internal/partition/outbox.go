package partition

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// forgetEvery is how often a housekeeper looks for outboxes to forget. One is forgotten at the second look that finds its
	// source gone: what that had on its way has come by then.
	forgetEvery = 10 * time.Minute
	// forgetBatch bounds how many outboxes one command forgets, and forgetMost how many one look treats.
	forgetMost  = 64 * forgetBatch
	forgetBatch = queue.MaxHousekeeping
	// goneTimeout bounds the look at one source: one without a quorum must not use up the round of a shard that has one.
	goneTimeout = 400 * time.Millisecond
)

// PublishExport takes the publish of an outbox at the leader's host; any other host names that one.
func (p *Partition) PublishExport(ctx context.Context, pub queue.Publish) (queue.PublishResult, error) {
	for {
		if err := p.awaitResume(ctx, publishSize(&pub)); err != nil {
			return queue.PublishResult{}, err
		}
		if err := p.MustLead(); err != nil {
			return queue.PublishResult{}, err
		}
		if pub.Level() >= queue.LevelLimits && !p.takesPriorities(ctx) {
			pub = WithoutPriorities(pub) // A refusal would park all letters.
		}
		if out := p.publish(ctx, pub, nil, nil, nil); !errors.Is(out.err, errPaused) {
			return out.result, out.err
		}
	}
}

// KeepsPasts says whether the shard stores histories, idempotency keys and moves. It raises the level if it can.
func (p *Partition) KeepsPasts(ctx context.Context) bool {
	return p.needLevel(ctx, queue.LevelEnds, "histories") == nil
}

// RemoveLetters purges single messages of a dead-letter queue and records where messages have moved, on any replica.
func (p *Partition) RemoveLetters(ctx context.Context, letters []queue.Address,
	moves ...queue.Move) (queue.Result, error) {
	if err := p.needLevel(ctx, queue.LevelLimits, "removals of dead letters"); err != nil {
		return queue.Result{}, err
	}
	res, err := p.carried(ctx, &queue.Retention{Stamp: p.raft.Stamp(), Remove: letters, Moves: moves})
	if err != nil || len(letters) == 0 {
		return res, err
	}
	return res, p.awaitHomes(ctx, p.reader.Groups()...)
}

func (p *Partition) takesPriorities(ctx context.Context) bool {
	options, _ := p.fleet.Options(p.shard)
	return options.Ordering != queue.OrderKey && p.needLevel(ctx, queue.LevelLimits, "priorities") == nil
}

// WithoutPriorities returns a publish whose messages have priority 0.
func WithoutPriorities(pub queue.Publish) queue.Publish {
	pub.Messages = slices.Clone(pub.Messages)
	for i := range pub.Messages {
		pub.Messages[i].Priority = 0
	}
	return pub
}

// redriveWaiting is outbox.Options.Redrive.
func (p *Partition) redriveWaiting(ctx context.Context, group string, letters []queue.Address) (n int, _ error) {
	results, err := p.keeper.Redrive(ctx, group, letters, 0)
	for _, r := range results {
		if r.Code == code.OK {
			n++
		}
	}
	return n, err
}

// ParkedExport is why the dead letters of a group do not go on, as its home knows.
func (p *Partition) ParkedExport(id queue.GroupID) *api.ParkedExport {
	if p.IsCold() {
		return nil
	}
	at, ok := p.outbox.Parked(id)
	if !ok {
		return nil
	}
	e := &code.Error{Code: code.Internal, Text: code.Internal.Info().Text}
	errors.As(at.Err, &e)
	return &api.ParkedExport{Code: e.Code, Text: e.Text, For: p.boot() - at.Since, Address: at.At, Queue: at.Queue}
}

// forget makes the shard forget what the dead-letter outboxes of deleted groups and queues have published. No time makes it
// forget those of others: their repeats must find the first copy.
//
// A leader without a replica of the source notices only the deletion of the whole queue.
func (k *housekeeper) forget(ctx context.Context) {
	now := time.Now()
	if now.Before(k.nextForget) || k.reader.Meta().FormatLevel < queue.LevelForget {
		return
	}
	k.nextForget = now.Add(forgetEvery)
	var forget []queue.Producer
	gone := map[queue.Producer]bool{}
	var after queue.Producer
	for ctx.Err() == nil && len(gone) < forgetMost {
		list, err := k.reader.Outboxes(after, forgetBatch)
		if err != nil {
			k.metrics.choreErrors.Inc()
			k.log.Error("the outboxes cannot be read", zap.Error(err))
			return
		}
		if len(list) == 0 {
			break
		}
		after = list[len(list)-1]
		for _, p := range k.goneOf(ctx, list) {
			if gone[p] = true; k.gone[p] {
				forget = append(forget, p)
			}
		}
	}
	k.gone = gone
	for part := range slices.Chunk(forget, forgetBatch) {
		if _, err := k.propose(ctx, &queue.Retention{Stamp: k.raft.Stamp(), Forget: part}); err != nil {
			k.metrics.choreErrors.Inc()
			k.log.Debug("outboxes not forgotten", zap.Error(err))
			return
		}
	}
}

// goneOf picks the outboxes whose source exists no more. The list is in order of shard.
func (k *housekeeper) goneOf(ctx context.Context, list []queue.Producer) (gone []queue.Producer) {
	for len(list) > 0 {
		n := slices.IndexFunc(list, func(p queue.Producer) bool { return p.ID != list[0].ID })
		if n < 0 {
			n = len(list)
		}
		groups := make([]queue.GroupID, n)
		for i, p := range list[:n] {
			groups[i] = queue.GroupID(p.Sub)
		}
		for _, id := range k.fleet.Gone(ctx, list[0].ID, groups) {
			gone = append(gone, queue.Producer{Kind: queue.ProducerOutbox, ID: list[0].ID, Sub: uint64(id)})
		}
		list = list[n:]
	}
	return gone
}

// Gone returns those of some groups that the partition has had and has no more; none if that cannot be told now.
func (p *Partition) Gone(ctx context.Context, groups []queue.GroupID) []queue.GroupID {
	ctx, cancel := context.WithTimeout(ctx, goneTimeout)
	defer cancel()
	if p.raft.ReadIndex(ctx) != nil {
		return nil // the next look asks again
	}
	return slices.DeleteFunc(slices.Clone(groups), func(id queue.GroupID) bool {
		_, ok := p.reader.Group(id)
		return ok
	})
}

// forgetSavedOutboxes makes a restored dead-letter queue forget who has sent it letters. Senders are known by their
// shard, and in this fleet another queue may get that shard: its first letters would be dropped as repeats.
func (p *Partition) forgetSavedOutboxes(ctx context.Context) error {
	if p.reader.Meta().FormatLevel < queue.LevelForget {
		return nil
	}
	for {
		list, err := p.reader.Outboxes(queue.Producer{}, forgetBatch)
		if err != nil || len(list) == 0 {
			return err
		}
		if _, err := p.proposed(ctx, &queue.Retention{Stamp: p.raft.Stamp(), Forget: list}); err != nil {
			return err
		}
	}
}
