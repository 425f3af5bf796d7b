// Package quiesce stops the Raft heartbeats of idle shards, and resumes them when a shard is needed. The manual calls
// such a shard asleep. Its replicas stay in memory; package coldstart deals with replicas that are stopped altogether.
//
// Dragonboat quiesces every idle replica, even one that lags or has lost its leader. The [Quiescer] therefore wakes
// such replicas, and wakes a replica before it gets a proposal or a read. [Heartbeats] sends one message to each other
// host in place of the heartbeats of all sleeping shards, and measures the links by it.
//
// DESIGN.md has the rules and their reasons.
package quiesce
