// Package flow is the flow control that the Raft engine lacks.
//
// The engine sends a follower that is behind another 4 MiB with every proposal and heartbeat, whatever the link
// carries, and sends heartbeats on the same connection. If one follower applies slowly, the engine refuses
// proposals at the leader. This package stands between the engine and the network and changes both:
//
//   - A Sender takes the engine's Replicate messages as offers. The Sender sends each entry once, in small pieces,
//     with a bounded window per follower, on a connection that carries no heartbeats or votes.
//   - A Sender saves messages: notices of commits linger (notice.go), a follower that no commit needs gets its entries
//     gathered (spare.go), and a follower that takes entries gets no heartbeats.
//   - A Backlog counts what a follower has received and not applied, so that its host can stop taking entries.
//
// Only ordinary Raft messages travel, so the other host needs no flow control of its own.
//
// # Safety
//
// Every Replicate message of a Sender is one that the leader could have sent in that term. Its uncommitted entries
// come from the engine's messages of the term. Only committed entries are read from the log, and those never change.
// A Sender may drop a follower's answer, as a network may, and never makes one up.
package flow
