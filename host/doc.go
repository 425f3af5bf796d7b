// Package host runs the Raft groups of one host. A [RaftHost] has many shards on one transport, one log and one store.
// Each full replica drives a [queue.QueueStateMachine], and each witness only votes. Shard 1 is the catalog, which says
// which queues exist and where their replicas are; a host starts and stops its replicas by that.
//
// [Open] takes the data directory and the ports, [RaftHost.Start] lets the host work, and [RaftHost.AwaitReady] waits
// until the fleet knows the host. [RaftHost.CreateQueue] makes shards, [RaftHost.Propose] commits one of the six
// commands of package queue on a shard, and [RaftHost.Reader] reads the shard's state. The state machine cannot be
// replaced.
//
// The package has no API for clients, hands out no leases, and frees no finished messages. Package
// [github.com/tierq/tierq/node] adds all that, and is what most programs embed.
//
// host/DESIGN.md has the decisions, and host/FORMAT.md the formats.
package host
