package main

import (
	"github.com/tierq/tierq/queue/api/declare"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// policyFlags are the flags of a group's policy, for create and configure.
type policyFlags struct {
	optionFlags[*tierqv1.GroupConfig]
}

// apply sets the options whose flags were given, and clears the other options that would override them.
func (p *policyFlags) apply(c *tierqv1.GroupConfig) (cleared declare.Differences) {
	p.optionFlags.apply(c)
	if c.BackoffCapMs != 0 && p.given("backoff_base_ms") && !p.given("backoff_cap_ms") {
		c.BackoffCapMs = max(c.BackoffCapMs, c.BackoffBaseMs) // a cap rises with the first pause, as the default does
	}
	return declare.ClearOverrides(c, p.given)
}
