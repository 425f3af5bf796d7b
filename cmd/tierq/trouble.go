package main

import (
	"fmt"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// notePorts says on stderr which hosts are alive, and yet cannot be reached at a port. st may be nil.
func notePorts(a *cli.App, st *tierqv1.FleetStatusResponse) {
	for _, f := range doctor.PortFindings(st.GetHosts()) {
		a.Note(f.Subject + ": " + f.Detail)
	}
}

// noteColdCatchUp says on stderr which hosts still bring their cold replicas up to date.
func noteColdCatchUp(a *cli.App, st *tierqv1.FleetStatusResponse) {
	for _, h := range st.GetHosts() {
		if h.ColdComparing {
			a.Note(fmt.Sprintf("host %d is comparing its cold replicas, and so far %d wait to catch "+
				"up", h.Id, h.ColdBehind))
		} else if h.ColdBehind > 0 {
			a.Note(fmt.Sprintf("host %d has %d cold replicas that wait to catch up", h.Id, h.ColdBehind))
		}
	}
}

// noteStaleCounts says on stderr which figures of a described queue are not those of now.
func noteStaleCounts(a *cli.App, q *tierqv1.Queue) {
	for _, p := range q.Partitions {
		switch {
		case doctor.QuorumName(p.QuorumState) == "quarantined":
			fmt.Fprintf(a.Err, "partition %d is quarantined: the counts and groups leave it out\n", p.Number)
		case !cli.HasLeader(p):
			a.Note(fmt.Sprintf("partition %d has no leader, so its counts may be out of date: run `tierq doctor`",
				p.Number))
		case p.Stale:
			a.Note(fmt.Sprintf("no quorum has confirmed the leader and the counts of partition %d, so they may "+
				"be out of date: run `tierq doctor`", p.Number))
		}
	}
	view.NoteUnreachableHomes(a, q.Groups)
}
