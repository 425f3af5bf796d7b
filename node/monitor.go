package node

import (
	"github.com/tierq/tierq/node/internal/monitor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// openMonitor lets the host report to the others, and a full host take surveys.
func (n *Node) openMonitor() {
	h := monitor.Host{
		ID: n.id, Raft: n.raft, Member: n.member, Leaders: n.leaders, Quotas: n.quotas, Growths: n.growths,
		Status: withLimits{n}.Fleet, News: &n.coldNews, Trail: n.cfg.Trail.proto(), Warnings: n.warnings,
	}
	full := n.cfg.Self().Role == RoleFull
	if full {
		h.Troubled = n.audit.Troubled
		h.Checks = func() monitor.StatusFunc {
			catchUps := n.catchUps()
			return func(shard uint64, withHistory bool) *tierqv1.CheckStatusResponse {
				return checks{n}.status(shard, catchUps, withHistory)
			}
		}
	}
	n.monitor = monitor.New(h)
	n.raft.Peers().Handle(n.monitor.PeerService())
	if full && !n.cfg.NoConsole {
		n.monitor.KeepHistory()
	}
}
