package option

import (
	"github.com/tierq/tierq/queue/api/declare"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// GroupFlags are the flags of a group's policy, for create and configure.
type GroupFlags struct {
	Flags[*tierqv1.GroupConfig]
}

// Apply sets the options whose flags were given, and clears the other options that would override them.
func (p *GroupFlags) Apply(c *tierqv1.GroupConfig) (cleared declare.Differences) {
	p.Flags.Apply(c)
	if c.BackoffCapMs != 0 && p.given("backoff_base_ms") && !p.given("backoff_cap_ms") {
		c.BackoffCapMs = max(c.BackoffCapMs, c.BackoffBaseMs) // a cap rises with the first pause, as the default does
	}
	return declare.ClearOverrides(c, p.given)
}
