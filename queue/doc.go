// Package queue is the replicated state of one partition of a queue. A [QueueStateMachine] applies six commands:
//
//   - [Enqueue] stores messages, and gives each an [Address].
//   - [Group] creates, configures, resets or deletes a consumer group.
//   - [Home] gives a group to a replica under a new [Epoch], which fences the home before.
//   - [Ack] finishes messages for a group.
//   - [Expire] records a failure, a dead letter or a long lease.
//   - [Retention] frees finished messages, and does the shard's other housekeeping.
//
// Apply is deterministic: time comes only from the [Stamp] in a command, so replicas of one log have equal digests. A
// refusal is a [Result] with a code, not an error. A [Reader] reads beside Apply.
//
// The package knows no Raft and no network, and hands out no messages. Package [github.com/tierq/tierq/host]
// replicates the commands, and package [github.com/tierq/tierq/queue/home] keeps leases. A program that only publishes
// and consumes needs [github.com/tierq/tierq/queue/client].
//
// queue/DESIGN.md has the decisions, and queue/FORMAT.md the formats.
package queue
