// Package clock gives a host its time, and keeps a wrong wall clock from ending delays and TTLs early.
//
// A [Clock] measures durations by boot time, which never jumps. It compares the wall clock with those of the reachable
// hosts, and refuses calls with CLOCK_SKEW if a majority of them differs. If no other host answers, it refuses calls
// after a step of more than an hour. A [ShardClock] continues the replicated clock of one shard, and a [ShardTime]
// combines both into the timestamps for the shard's commands.
//
// The package knows neither Raft nor the network: its caller supplies the offsets of the other hosts' clocks.
//
// DESIGN.md has the rules and their reasons.
package clock
