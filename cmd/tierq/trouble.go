package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// troubledError is an error that hosts in trouble may have caused.
type troubledError struct {
	error
	hosts string
}

func (e *troubledError) Unwrap() error { return e.error }

// troublePatience is how long a command that has failed asks for the hosts in trouble, also after its --timeout.
const troublePatience = 500 * time.Millisecond

// withTrouble adds the hosts that are in trouble to an error that says only that a quorum or a host is missing.
func withTrouble(ctx context.Context, o client.Options, err error) error {
	switch e := code.Of(err); {
	case e == nil || errors.Is(ctx.Err(), context.Canceled):
		return err
	case e.Code != code.QuorumLost && e.Code != code.NoLeader && e.Code != code.DeadlineExceeded:
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), troublePatience)
	defer cancel()
	st, _ := statusAt(ctx, o, o.Addrs[0]) // The error is of use without the hosts.
	var silent, stalled []uint64
	var parts []string
	for _, h := range st.GetHosts() {
		if !h.Runs() {
			silent = append(silent, h.Id)
		} else if h.Stalled() {
			stalled = append(stalled, h.Id)
		}
	}
	if len(silent) > 0 {
		parts = append(parts, "silent: "+doctor.HostNames(silent))
	}
	if len(stalled) > 0 {
		parts = append(parts, "stalled: "+doctor.HostNames(stalled))
	}
	if ids := st.GetUnjoinedHosts(); len(ids) > 0 {
		parts = append(parts, "not joined yet: "+doctor.HostNames(ids))
	}
	if len(doctor.CutsOf(st.GetHosts())) > 0 {
		parts = append(parts, "Raft links are cut: run `tierq doctor`")
	}
	if len(parts) == 0 {
		return err
	}
	return &troubledError{err, strings.Join(parts, "; ")}
}

// notePorts says on stderr which hosts are alive, and yet cannot be reached at a port. st may be nil.
func (a *app) notePorts(st *tierqv1.FleetStatusResponse) {
	for _, f := range doctor.PortFindings(st.GetHosts()) {
		a.complain(f.Subject + ": " + f.Detail)
	}
}

// noteReturns says on stderr which hosts still bring their cold replicas up to date.
func (a *app) noteReturns(st *tierqv1.FleetStatusResponse) {
	for _, h := range st.GetHosts() {
		if h.ColdComparing {
			a.complain(fmt.Sprintf("host %d is comparing its cold replicas, and so far %d wait to catch "+
				"up", h.Id, h.ColdBehind))
		} else if h.ColdBehind > 0 {
			a.complain(fmt.Sprintf("host %d has %d cold replicas that wait to catch up", h.Id, h.ColdBehind))
		}
	}
}

// noteOldList says on stderr if a list from the catalog may be old. It returns the fleet's status, or nil.
func (a *app) noteOldList(ctx context.Context, c *client.Client) *tierqv1.FleetStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, hostPatience)
	defer cancel()
	st, err := c.FleetStatus(ctx) // The list is of use without the note.
	if err == nil && isCutOff(st) {
		a.complain(fmt.Sprintf("host %d cannot reach a majority of the hosts, so its list may be out of date: run "+
			"`tierq doctor`",
			st.Host))
	}
	return st
}

// isLed says whether a partition's leader is more than a name that its replicas remember.
func isLed(p *tierqv1.Partition) bool {
	return p.LeaderHost != 0 && doctor.QuorumName(p.QuorumState) != "electing"
}

// noteOldFigures says on stderr which figures of a described queue are not those of now.
func (a *app) noteOldFigures(q *tierqv1.Queue) {
	for _, p := range q.Partitions {
		switch {
		case doctor.QuorumName(p.QuorumState) == "quarantined":
			fmt.Fprintf(a.err, "partition %d is quarantined: the counts and groups leave it out\n", p.Number)
		case !isLed(p):
			a.complain(fmt.Sprintf("partition %d has no leader, so its counts may be out of date: run `tierq doctor`",
				p.Number))
		case p.Stale:
			a.complain(fmt.Sprintf("no quorum has confirmed the leader and the counts of partition %d, so they may "+
				"be out of date: run `tierq doctor`", p.Number))
		}
	}
	a.noteUnheardHomes(q.Groups)
}

// noteUnheardHomes says on stderr which groups' messages in flight are not counted.
func (a *app) noteUnheardHomes(groups []*tierqv1.Group) {
	for _, g := range groups {
		if g.HomeUnheard {
			a.complain(fmt.Sprintf("a home of group %s has not answered: IN_FLIGHT leaves its newest leases out",
				g.Name))
		}
	}
}
