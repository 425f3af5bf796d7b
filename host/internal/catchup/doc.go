// Package catchup brings a lagging, damaged or wrong replica up to date by fetching only the data that differs, instead
// of Raft's whole snapshot.
//
// The [Manager] runs one job for each such replica of this host. A job waits for a source, fetches into a stage of the
// store, swaps that state in, and then lets Raft replay the rest. Meanwhile all hosts pin the shard's log, so that the
// replay finds its entries. The Manager also serves the other side: [Manager.Listing] gives a consistent state to a
// host that fetches.
//
// The transfer itself is the job of a [Fetcher], which package node builds on package swarm. A job that fails falls
// back to Raft's snapshot, or to a rebuild.
//
// DESIGN.md has the rules and their reasons.
package catchup
