// Package reconcile makes the replicas of one host match the catalog, as a Kubernetes controller does for its
// resources.
//
// The [Reconciler] starts the replicas that the catalog places here, and removes those that have left. For the shards
// that this host leads, it also adds members, advances moves, and applies changed options. It acts on states and not on
// events, so every step may be repeated after a crash. The [IdleStopper] stops the replicas of idle shards, which then
// are cold.
//
// This is the top of a host's parts: it uses nearly all others, and none of them imports it.
package reconcile
