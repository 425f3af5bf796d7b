// Package storage opens a host's data directory, and decides whether the host may run on what it finds there.
//
// A [Storage] holds the directory's lock, the host's identity, the journal of its replicas, the cached catalog, the
// Pebble store, and the files that record which replicas are quarantined, disputed or unproven ([Verdicts]). A [Disk]
// knows the free space and the size limit of the Raft log. A damaged log or a missing store is given up only if other
// hosts can rebuild its replicas. A damaged store is moved aside, and a directory that is an older copy is refused
// ([Lineage]).
//
// Package datadir has the formats of the files. This package starts no replica.
//
// host/internal/bootstrap/DESIGN.md has the rules and their reasons.
package storage
