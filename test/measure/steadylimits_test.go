//go:build linux

package measure

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tierq/tierq/queue/client"
)

// startLimited has stored rates and holds over several partitions. Each key has three messages and never comes again,
// so its token bucket must go away.
func (s *steady) startLimited(c *client.Client) {
	group := s.tireless()
	group.Rate = client.Rate{Count: 60_000, Period: time.Minute}
	group.RatePerKey, group.MaxInFlightPerKey = client.Rate{Count: 60, Period: time.Minute}, 1
	l := s.lane(c, newTally("limited", s.seed, 50, 500, 5000), client.QueueSpec{Partitions: 2}, group)
	l.feed(s.messages/5, 25, func(id uint64, m *client.Message) { m.Key = fmt.Append(nil, id/3) })
	var held sync.Map
	l.consume(l.name, func(_ context.Context, id uint64, _ *client.Delivery) error {
		if _, again := held.LoadAndDelete(id); again || l.draw(id, 'h', 20) != 0 {
			return nil
		}
		if held.Store(id, true); l.draw(id, 'g', 50) == 0 {
			return &client.Hold{Delay: 200 * time.Millisecond, Scope: client.ScopeGroup}
		}
		return &client.Hold{Delay: time.Second, Scope: client.ScopeKey}
	})
}
