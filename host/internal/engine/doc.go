// Package engine wraps dragonboat, the Raft library. It is the only package that holds the NodeHost.
//
// An [Engine] opens and closes the NodeHost, keeps the table of running replicas ([Replica]), and makes proposals and
// linearizable reads with TierQ's error codes. The package also has the workarounds for what dragonboat offers no API
// for: its tuning variables, its file system, a changed hostname, and memory that it never frees. MAINTAINING.md lists
// those for an upgrade of the library.
//
// The engine does not decide which replicas run, and does not read the catalog's content. Its methods may be called
// from any goroutine.
package engine
