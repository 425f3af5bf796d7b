// Package openfiles divides a process's file descriptors between its hosts and their clients. The hosts come first: a
// client without a connection tries again, but a host without a file for its log has to stop.
package openfiles

import (
	"math"
	"syscall"
)

// Limit returns how many files this process may have open. Go raises the soft limit to the hard one at the start.
func Limit() int {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return 1024 // the usual soft limit
	}
	return int(min(l.Cur, math.MaxInt32))
}

// ForStore returns how many table files a store may keep open under a limit.
func ForStore(limit int) int { return min(max(limit/16, 16), 1000) }

// ForLog returns how many idle segments a Raft log may keep open under a limit.
func ForLog(limit int) int { return min(max(limit/64, 4), 64) }

// ForHost returns how many files a host needs for itself under a limit, in a fleet of so many hosts.
func ForHost(limit, hosts int) int {
	const (
		own     = 96 // listeners, locks, files being written, snapshots
		perPeer = 32 // Raft and peer connections in both directions
	)
	return own + perPeer*(hosts-1) + ForStore(limit) + ForLog(limit)
}
