// Package lineage detects that a data directory is an outdated copy, which may have forgotten votes and entries.
//
// A directory records each run (one start of its host), and its Raft log numbers every durable batch. A run and a batch
// number make a point. Each host remembers the newest point of every other host. A directory is outdated if it has not
// reached a point that another host remembers.
//
// The package knows nothing about replicas, and its caller decides what an outdated host does.
// host/internal/bootstrap/DESIGN.md#outdated-directories has the rules.
package lineage

import "github.com/tierq/tierq/host/peer/peerv1"

// passed says whether a directory has been at a point of the same incarnation.
//
// A point includes the run, because a copy that runs in isolation soon has more batches than the original.
func passed(l *peerv1.Lineage, p *peerv1.Point) bool {
	if p.GetRun() < l.Floor {
		return true
	}
	end := l.Batch
	for i := len(l.Runs) - 1; i >= 0; i-- {
		if l.Runs[i].Number == p.GetRun() {
			return p.GetBatch() <= end
		}
		end = l.Runs[i].From
	}
	return false
}

// newest returns the point at which a directory is. The lineage must have a run.
func newest(l *peerv1.Lineage) *peerv1.Point {
	return &peerv1.Point{Incarnation: l.Incarnation, Run: l.Runs[len(l.Runs)-1].Number, Batch: l.Batch}
}
