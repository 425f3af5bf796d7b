package node

import (
	"fmt"

	"github.com/tierq/tierq/node/internal/admission"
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
func (n *Node) openGates() (public, forwarded *admission.Gate) {
	o := admission.Options{Bytes: n.cfg.RequestBudgetBytes, StreamWindow: n.plan.StreamWindow}
	if o.Bytes == 0 {
		o.Bytes, o.TenantBytes = n.plan.Requests, n.plan.TenantRequests
	}
	o.Oversize = admission.NewOversizeLimiter(n.plan.Oversize)
	o.RefusePublish = func() *code.Error {
		if n.cfg.memory.gauge.IsLow() {
			return memory.Refusal(n.id, "publishes")
		}
		return nil
	}
	public = admission.NewGate(o)
	o.Peer = true
	forwarded = admission.NewGate(o)
	n.registry.MustRegister(public, forwarded)
	return public, forwarded
}
