package option

import (
	"github.com/tierq/tierq/queue/api/declare"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// GroupFlags holds the option flags of `group create` and `group configure`. It extends Flags with the rules for group
// options that depend on each other.
type GroupFlags struct {
	Flags[*tierqv1.GroupConfig]
}

// Apply copies the options whose flags were given into c. It also clears any existing option that would override a
// given one, such as a list of delays that would override --backoff, and returns the cleared options.
func (p *GroupFlags) Apply(c *tierqv1.GroupConfig) (cleared declare.Differences) {
	p.Flags.Apply(c)
	if c.BackoffCapMs != 0 && p.given("backoff_base_ms") && !p.given("backoff_cap_ms") {
		// Raise the cap to at least the new initial backoff, as the default cap would be.
		c.BackoffCapMs = max(c.BackoffCapMs, c.BackoffBaseMs)
	}
	return declare.ClearOverrides(c, p.given)
}
