package node

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierq/tierq/node/doctor"
)

// placementWarnings applies the catalog's rule of placement to the listed hosts: each voter of a partition needs a
// failure domain of its own. It is a warning, because the fleet may have hosts that the file does not list.
func (c *Config) placementWarnings() []string {
	fullHosts, full, all := 0, map[string]bool{}, map[string][]uint64{}
	for _, h := range c.Hosts {
		domain := h.Domain
		if domain == "" {
			domain = itoa(h.ID)
		}
		if all[domain] = append(all[domain], h.ID); h.Role != RoleWitness {
			fullHosts, full[domain] = fullHosts+1, true
		}
	}
	if len(c.Hosts) < 3 || fullHosts < 2 { // This is a single server, or an error of its own.
		return nil
	}
	if len(full) >= 2 && len(all) >= 3 {
		return nil
	}
	return []string{"hosts: the listed hosts can hold no queue, because a queue needs three failure domains, two of " +
		"them with a full host: " + describeDomains(all) + ": correct `domain`, or add a host"}
}

// describeDomains returns a text like `"a" has hosts 1, 2; "c" has host 3`.
func describeDomains(hosts map[string][]uint64) string {
	var parts []string
	for _, domain := range slices.Sorted(maps.Keys(hosts)) {
		parts = append(parts, fmt.Sprintf("%.80q has %s", domain, doctor.HostNames(hosts[domain])))
	}
	return strings.Join(parts, "; ")
}
