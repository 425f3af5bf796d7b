package client

import (
	"context"
	"errors"
	"time"
)

// ErrAbandon, returned by a Handler, lets the message's lease run out within a second, as if this process had crashed.
// It suits a handler whose work was lost in the crash of another process, which any of several messages may have
// caused. The hosts then deliver these messages apart, and only the culprit uses attempts.
var ErrAbandon = errors.New("abandon")

// abandonedLease is long enough for the leases of one crash to overlap, so that the home sees them as lost together.
const abandonedLease = time.Second

// abandon returns when j's lease has run out. The clean end of a stream would release a lease that is still live.
func (l *consumer) abandon(ctx context.Context, j *job) {
	l.leases.drop(j)
	l.giveBackNow(l.backlog.takeFollowers(j))
	call, cancel := context.WithTimeout(context.Background(), l.o.AckTimeout)
	defer cancel()
	short := &settling{kind: "extend", lease: abandonedLease, ack: acrossHomes}
	if _, err := j.lane.settle(call, short, []string{j.Receipt}); err == nil {
		select {
		case <-time.After(abandonedLease + abandonedLease/10):
		case <-ctx.Done():
		}
	}
	l.forget(j)
}
