package fleet

import (
	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/api"
)

// health returns the fleet's judgement of a host. A host that counts as alive is not gone: this host may only just
// have started.
func (m *Member) health(id uint64, alive bool) api.Health {
	c := m.raft.Condition(id)
	if alive && c.State == host.Gone {
		c.State = host.Healthy
	}
	return api.Health{State: c.State.String(), Cause: string(c.Cause), Delay: c.Delay, Recovering: c.Recovering}
}
