package fleet

import (
	"context"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/queue/code"
)

// SetStandby is an api.SetStandbyFunc.
func (m *Member) SetStandby(ctx context.Context, host uint64, standby bool) error {
	_, err := m.ChangeAndSee(ctx, &catalog.SetStandby{HostID: host, Standby: standby})
	return err
}

// refuseStandby refuses to give a home or the lead to a standby while another replica can have it, because the standby
// would give it back at once.
func (m *Member) refuseStandby(host, shard uint64) error {
	v := m.View()
	if !v.Standby(host) {
		return nil
	}
	for _, r := range m.FullReplicas(shard) {
		if !v.Standby(r.Host) && m.Settled(shard, r.Replica) && m.Fitness(r.Host, shard) > assign.Standby {
			return code.New(code.InvalidArgument, "host %d is a standby, which leads and delivers only while no other "+
				"replica can: choose host %d, or first run `tierq host standby %[1]d --off`", host, r.Host)
		}
	}
	return nil
}
