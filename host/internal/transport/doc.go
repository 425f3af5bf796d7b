// Package transport is the chain of filters between the Raft engine and the network. Package raftnet has the sockets.
//
// [Factory.Create] builds the chain, and is the place to start reading. Arriving messages are dropped if they come from
// another fleet, or if a follower has no memory or disk space for their entries. Outgoing entries are held back from a
// witness until the full replicas have them. The [SnapshotSender] and the [SnapshotReceiver] limit snapshot streams by
// memory and disk space. Broken connections are dialled again without the engine's circuit breaker.
//
// Raft tolerates lost and late messages, so a filter may drop or delay any message.
//
// DESIGN.md has the rules and their reasons.
package transport
