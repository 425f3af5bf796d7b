package node

import (
	"fmt"

	"github.com/tierq/tierq/node/internal/intake"
	"github.com/tierq/tierq/node/internal/memory"
	"github.com/tierq/tierq/queue/code"
)

// Bounds of Config.RequestBudgetBytes.
const (
	minRequestBudget = 64 << 20
	maxRequestBudget = 1 << 40
)

func validateRequestBudget(bytes int) error {
	if bytes == 0 || bytes >= minRequestBudget && int64(bytes) <= maxRequestBudget {
		return nil
	}
	return fmt.Errorf("request_budget_bytes: %d: use 64 MiB to 1 TiB, or leave the key out", bytes)
}

// openGates returns the request budgets of the API and of forwarded calls. They are separate so that two hosts that
// forward to each other never need what the other's callers hold.
func (n *Node) openGates() (public, forwarded *intake.Gate) {
	o := intake.Options{Bytes: n.cfg.RequestBudgetBytes, StreamWindow: n.plan.StreamWindow}
	if o.Bytes == 0 {
		o.Bytes, o.TenantBytes = n.plan.Requests, n.plan.TenantRequests
	}
	o.Oversize = intake.NewOversizeLimiter(n.plan.Oversize)
	o.RefusePublish = func() *code.Error {
		if n.cfg.memory.gauge.IsLow() {
			return memory.Refusal(n.id, "publishes")
		}
		return nil
	}
	public = intake.NewGate(o)
	o.Peer = true
	forwarded = intake.NewGate(o)
	n.registry.MustRegister(public, forwarded)
	return public, forwarded
}
