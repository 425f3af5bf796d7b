// Package coldstart starts the replicas that were stopped because they were idle. Such a replica is cold: it takes disk
// space, but no CPU and almost no memory.
//
// [Summaries] remembers the term, last index and next due time of each cold replica, so that most questions need no
// start. The [Waker] starts a replica for a call or a Raft message, buffers its messages meanwhile, and gets it a
// leader. The [Scheduler] starts the replicas that nobody calls: those with a due time, and those that lag. Both slow
// down when the host is overloaded.
//
// Every start of a replica passes the Waker, also on a host without cold replicas. The exception is the restart that
// ends a swap. Package reconcile decides when a replica stops.
//
// DESIGN.md has the rules and their reasons.
package coldstart
