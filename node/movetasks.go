package node

import (
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/movetask"
)

// openMoveTasks begins to drive move tasks through the calls of a server that forwards.
func (n *Node) openMoveTasks(public *api.Server) *movetask.Tasks {
	return movetask.Open(movetask.Options{
		Member: n.member, Catalog: n.raft, Services: public.Services(), Now: n.raft.Clock().AwaitCompared,
		Carry: n.carry, Admit: n.quotas.Admit,
		OnFailure: n.metrics.reporter(n.log, workMoveTask, "a step of a move task failed: the task tries again"),
	})
}
