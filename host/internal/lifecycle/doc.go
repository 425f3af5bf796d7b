// Package lifecycle starts, stops and maintains the replicas of one host.
//
// The [Runner] starts a replica in the engine, passes the events of its state machine on, stops it, and removes its
// data. [Runner.Swap] replaces a replica's state by a fetched one, safely across crashes. [Failures] stops the replicas
// that are damaged or cannot apply an entry. [Isolation] keeps quarantined, disputed and unproven replicas from
// serving. The [Compactor] keeps the Raft log within its limits.
//
// The package does not decide which replicas should exist: package reconcile does.
//
// DESIGN.md has the rules and their reasons.
package lifecycle
