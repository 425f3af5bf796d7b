// Package backup keeps backups of queues in directories: a manifest, and for each partition a stream, or packs that
// it shares with an earlier backup (node/backup/FORMAT.md). The package saves from a fleet and restores into a fleet
// over the public API, and verifies offline. Memory holds a chunk of each open file, and a few bits for each pair of
// one partition's packs.
package backup
