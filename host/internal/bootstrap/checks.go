package bootstrap

import (
	"context"
	"fmt"
	"time"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue/code"
)

// CheckFleet refuses a start with the data of one fleet among the hosts of another fleet. A host that does not answer
// now is checked with each later request.
//
// The start waits up to a second for the listed hosts. Later, a silent host is called at its catalog address and its
// configured address in turn, because either can be stale.
func (j *Joiner) CheckFleet(ctx context.Context) error {
	own := j.Identity.Fleet()
	if own == "" {
		return nil
	}
	for id, a := range j.helloAll(ctx) {
		if a.FleetId != "" && a.FleetId != own {
			h, _ := j.listed(id)
			return fmt.Errorf("data directory %s belongs to fleet %s, but host %d at %s belongs to fleet %s: "+
				"check the list of hosts and the data directory", j.DataDir, own, id, h.PeerAddr, a.FleetId)
		}
	}
	return nil
}

// CheckAlone refuses a start from a copy of a running host's directory, because the copy has forgotten votes. A
// directory that has not moved since its last start is no copy, and needs no wait.
func (j *Joiner) CheckAlone(ctx context.Context) error {
	if moved, err := datadir.Moved(j.DataDir); err != nil || !moved {
		return err
	}
	if err := j.AwaitAlone(ctx); err != nil {
		return err
	}
	return datadir.Settle(j.DataDir)
}

// AwaitAlone waits until no other host hears another process under this host's id. It refuses once a process that has
// ended would be silent. A host without a fleet has no other process to fear.
//
// That takes 3 s by default. If both processes run anyway, the outdated process stops. Among older hosts, the process
// that started later stops.
func (j *Joiner) AwaitAlone(ctx context.Context) error {
	if j.Identity.Fleet() == "" {
		return nil
	}
	deadline := time.Now().Add(2*j.Roster.Silence() + fleetview.HelloTimeout)
	for {
		heardBy, from := uint64(0), ""
		for id, a := range j.helloAll(ctx) {
			if a.OtherProcessId != 0 {
				heardBy, from = id, a.OtherProcessFrom
			}
		}
		switch {
		case heardBy == 0:
			return nil
		case time.Now().After(deadline):
			return code.New(code.HostRefused, "host %d runs already: host %d hears it from %s, and data directory %s "+
				"was copied or moved since its last start: stop the other process, or give this machine an id and an "+
				"empty data directory of its own", j.Roster.Self(), heardBy, from, j.DataDir)
		}
		task.Pause(ctx, fleetview.RetryPause)
	}
}
