package advice

import (
	"cmp"
	"fmt"
)

const defaultGroup = "$default"

// NoGroup is the text of UNKNOWN_GROUP. A caller who lacks the default group has forgotten to name a group, and is not
// told to create it: a group that nobody consumes keeps every message.
func NoGroup(tenant, queue, group string) string {
	list := In(tenant, "tierq group list %s", queue)
	if group == "" || group == defaultGroup {
		return fmt.Sprintf("queue %q has no group %s, which a call without a group means: name the group; %s shows "+
			"the groups", queue, defaultGroup, list)
	}
	return fmt.Sprintf("group %q does not exist: create it with %s", group,
		In(tenant, "tierq group create %s %s", queue, group))
}

// NoQueue is the text of UNKNOWN_QUEUE.
func NoQueue(tenant, queue string) string {
	return fmt.Sprintf("queue %q does not exist: create it with %s", queue, In(tenant, "tierq queue create %s", queue))
}

// NoTenant is the text for a tenant that does not exist.
func NoTenant(tenant string) string {
	return fmt.Sprintf("there is no tenant %q: `tierq tenant list` shows the tenants, and %s makes this one",
		tenant, Command("tierq tenant create %s", tenant))
}

// RaiseQuota returns the command that makes room for need, and at least doubles a tenant's quota. The flag has no
// dashes. `tenant put` would drop the quotas that it is not given.
func RaiseQuota(tenant, flag string, limit, need uint64) string {
	return Command("tierq tenant configure %s --%s %d", cmp.Or(tenant, defaultTenant), flag, max(2*limit, limit, need))
}

// FreeQuota says what frees a tenant's byte quota, apart from raising it. payload is the part of the charged bytes that
// is bodies, headers and keys. If it is the smaller part, the queues may be empty, and a purge would free nothing.
func FreeQuota(payload, charged uint64) string {
	if payload >= charged/2 {
		return "consume, purge"
	}
	return fmt.Sprintf("only %d bytes are bodies, headers and keys, and no purge frees the overhead of stored rate "+
		"tokens, holds, dedup ids and producers: wait until those run out, finish any messages that are left", payload)
}

// HostFile is the example of a host's configuration file: the one of the Debian package.
const HostFile = "/etc/tierq/host.yaml"

// Join says how a new host joins a fleet.
func Join() string {
	return "`tierq host token --file join.token`, then " +
		Command("tierq host join --config %s --token-file join.token", HostFile)
}

// NewToken returns the command that makes a token.
func NewToken(tenant, role string) string {
	return Command("tierq token create %s --role %s", cmp.Or(tenant, defaultTenant), role)
}
