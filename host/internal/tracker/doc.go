// Package tracker tracks which full replicas have an entry on disk, so that a publish waits for a second copy while a
// follower is in sync.
//
// Raft's commit is not enough for that. In a shard of two full replicas and a witness, the leader and the witness are a
// quorum, and the witness stores no message bodies. So each full follower reports its durable index to the leader's
// host, by the peer API and piggybacked on its Raft responses. The [Tracker] on the leader's host turns these reports
// into an in-sync set, like Kafka's ISR. A publish waits until a follower in that set has its entry, and entries are
// held back from the witness until all followers in the set have them.
//
// The package sends no Raft message of its own. A Tracker is safe for concurrent use.
//
// DESIGN.md has the rules and their reasons.
package tracker
