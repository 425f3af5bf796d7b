package client

import (
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// keptDispatch returns the group that a create or a change has answered, or an error if the group lacks an option of
// dispatch that was asked for. A host of the first release ignores those options, and carries out the rest of the call.
func keptDispatch(g *tierqv1.Group, asked *tierqv1.GroupConfig) (*tierqv1.Group, error) {
	has := g.GetConfig()
	if asked.GetKeyBatches() && !has.GetKeyBatches() || asked.GetFair() && !has.GetFair() ||
		asked.GetUnlimitedAttempts() && !has.GetUnlimitedAttempts() ||
		asked.GetDeadAtReceive() && !has.GetDeadAtReceive() {
		return nil,
			code.Maybe(code.LimitReached, nil, "group %q lacks key_batches, unlimited_attempts, dead_at_receive "+
				"or fair, which an older host ignores: finish the upgrade of the fleet, then configure the group",
				g.GetName())
	}
	if want, got := asked.GetLimits(), has.GetLimits(); !want.IsEmpty() && got.IsEmpty() {
		return nil, code.Maybe(code.LimitReached, nil, "group %q lacks its limits, which an older host ignores: "+
			"finish the upgrade of the fleet, then configure the group", g.GetName())
	}
	if !asked.GetFilter().IsEmpty() && has.GetFilter().IsEmpty() {
		return nil, code.Maybe(code.LimitReached, nil, "group %q lacks its filter, which an older host ignores, and "+
			"gets every message: finish the upgrade of the fleet, then configure the group", g.GetName())
	}
	return g, nil
}

// keptPriority returns an error if a host has stored a message without knowing its priority.
func keptPriority(m *tierqv1.OutMessage, r *tierqv1.PublishResult) *code.Error {
	if m.Priority == r.Priority {
		return nil
	}
	return code.Maybe(code.LimitReached, nil, "the message is stored at address %d without its priority, which an "+
		"older host ignores: finish the upgrade of the fleet", r.Address)
}

// keptOptions returns an error if a host has ignored the bounds of unmatched messages.
func keptOptions(q *tierqv1.Queue, asked *tierqv1.QueueOptions) error {
	bounds := func(o *tierqv1.QueueOptions) bool {
		return o.GetKeepUnmatchedMs() != 0 || o.GetKeepUnmatchedBytes() != 0
	}
	if !bounds(asked) || bounds(q.GetOptions()) {
		return nil
	}
	return code.Maybe(code.LimitReached, nil, "queue %q lacks keep_unmatched_ms and keep_unmatched_bytes, which an "+
		"older host ignores: finish the upgrade of the fleet, then configure the queue", q.GetName())
}
