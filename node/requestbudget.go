package node

import (
	"fmt"

	"github.com/tierq/tierq/node/internal/intake"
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
	public = intake.NewGate(intake.Options{Bytes: n.cfg.RequestBudgetBytes})
	forwarded = intake.NewGate(intake.Options{Bytes: n.cfg.RequestBudgetBytes, Peer: true})
	n.registry.MustRegister(public, forwarded)
	return public, forwarded
}
