// Package clock gives a host its time, and keeps a wrong wall clock from ending delays and TTLs early.
//
// A [Clock] measures durations by boot time, which never jumps. It accepts a step of the wall clock only if a majority
// of the reachable hosts agrees, and otherwise refuses calls with CLOCK_SKEW. A [ShardClock] continues the replicated
// clock of one shard, and a [ShardTime] combines both into the timestamps for the shard's commands.
//
// The package knows neither Raft nor the network: its caller supplies the offsets of the other hosts' clocks.
//
// DESIGN.md has the rules and their reasons.
package clock
