package partition

import (
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/node/internal/coalesce"
	"github.com/tierq/tierq/queue"
)

// crowdGap is how soon after another producer's publish a publish must come to be part of a crowd.
const crowdGap = 50 * time.Millisecond

// crowd holds a batcher's small batches for the host's beat, while several producers publish to the partition. A lone
// producer never waits, whatever the other partitions do. Guarded by the batcher's lock.
//
// The quorum state is checked only once for all publishes of a beat.
type crowd struct {
	beat   *coalesce.Beat
	onBeat func() // clears armed under the batcher's lock

	last   queue.Producer
	lastAt time.Time
	armed  atomic.Bool // what waits is held until onBeat; may be read without the lock
	timer  *time.Timer
}

// join notes a publish. The first publish of a batch starts the wait for the beat, if it is part of a crowd.
func (c *crowd) join(producer queue.Producer, first bool) {
	if producer.Kind != queue.ProducerClient {
		return
	}
	c.beat.Saw(producer.ID)
	until := c.beat.Until()
	if until == 0 {
		return
	}
	now := time.Now()
	crowded := producer != c.last && now.Sub(c.lastAt) < crowdGap
	c.last, c.lastAt = producer, now
	if !crowded || !first || c.armed.Load() {
		return
	}
	c.armed.Store(true)
	if c.timer == nil {
		c.timer = time.AfterFunc(until, c.onBeat)
		return
	}
	c.timer.Reset(until)
}
