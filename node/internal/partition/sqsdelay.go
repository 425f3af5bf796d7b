package partition

import (
	"context"
	"strconv"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
)

// The DelaySeconds of a FIFO queue holds for the messages of SQS that are delayed already. The leader moves them,
// whichever client has changed the label.

const (
	sqsDelayLabel = "sqs.DelaySeconds"
	maxSQSDelayMs = 900_000
	// sqsDelaySlackMs is the error that is not worth a rewrite. Two clocks give a message its stamp and its due time.
	sqsDelaySlackMs = 1000
)

// sqsDelayPasses are the times after a change at which a pass begins. The later passes find sends that were under way.
var sqsDelayPasses = [...]time.Duration{0, 2 * time.Second, 20 * time.Second}

// sqsDelay is how far a leader has brought the delayed messages to the queue's delay.
type sqsDelay struct {
	ms     queue.Stamp
	since  time.Time // when this leader first saw ms; zero: the queue has no such delay
	passes int       // that have ended
	after  queue.DelayedKey
}

func (d *sqsDelay) open() bool { return !d.since.IsZero() && d.passes < len(sqsDelayPasses) }

// see takes up the queue's labels. An invalid label counts as no delay, as in the front.
func (d *sqsDelay) see(q catalog.Queue, now time.Time) {
	if q.Options.Ordering != queue.OrderKey || q.LabelsVersion == 0 {
		return
	}
	seconds, _ := strconv.ParseUint(q.Labels[sqsDelayLabel], 10, 16)
	ms := queue.Stamp(seconds * 1000)
	if ms > maxSQSDelayMs {
		ms = 0
	}
	if d.since.IsZero() || ms != d.ms {
		*d = sqsDelay{ms: ms, since: now}
	}
}

// step returns the changes of one command, and where the pass goes on; the zero key at its end.
func (d *sqsDelay) step(state State, now queue.Stamp) (changes []queue.DelayedChange, next queue.DelayedKey, _ error) {
	if next = d.after; next.VisibleAt < now {
		next = queue.DelayedKey{VisibleAt: now, Address: queue.MaxAddress}
	}
	keys, err := state.Due(next, now+maxSQSDelayMs+sqsDelaySlackMs, queue.MaxHousekeeping)
	if err != nil {
		return nil, next, err
	}
	bytes := 0
	for _, k := range keys {
		m, ok, err := state.Head(k.Address)
		if err != nil {
			return nil, next, err
		}
		due := max(m.Stamp+d.ms, now+1)
		if ok && m.OfSQS && max(due, m.VisibleAt)-min(due, m.VisibleAt) > sqsDelaySlackMs {
			if bytes += m.Bytes + 1; bytes > queue.MaxCommandMessageBytes && len(changes) > 0 {
				return changes, next, nil
			}
			changes = append(changes, queue.DelayedChange{Address: k.Address, Expected: m.VisibleAt, NewVisibleAt: due})
		}
		next = k
	}
	if len(keys) < queue.MaxHousekeeping {
		next = queue.DelayedKey{}
	}
	return changes, next, nil
}

// moveDelayed takes a round's steps of the pass that is due. A step that fails is repeated in the next round.
func (k *housekeeper) moveDelayed(ctx context.Context, q catalog.Queue) {
	d := &k.sqsDelay
	d.see(q, time.Now())
	for i := 0; i < choreCommands && d.open() && time.Since(d.since) >= sqsDelayPasses[d.passes]; i++ {
		now := k.raft.Stamp()
		if now == 0 { // This host's clock is refused.
			return
		}
		changes, next, err := d.step(k.reader, now)
		if err == nil && len(changes) > 0 {
			_, err = k.propose(ctx, &queue.Retention{Stamp: now, Delayed: changes})
		}
		if err != nil {
			k.metrics.choreErrors.Inc()
			k.log.Debug("delayed messages not moved", zap.Error(err))
			return
		}
		if d.after = next; next == (queue.DelayedKey{}) {
			d.passes++
		}
	}
}
