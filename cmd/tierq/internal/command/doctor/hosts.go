package doctor

import (
	"context"
	"fmt"
	"sync"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// openFiles is a host's report of its open files and their limit, or the error from asking for that report.
type openFiles struct {
	files *tierqv1.OpenFiles
	err   error
}

// examineHosts checks the fleet's status, and asks each live full host about its open files. It returns the status,
// which the later checks use.
func examineHosts(
	ctx context.Context, a *cli.App, c *client.Client, d *examination,
) (*tierqv1.FleetStatusResponse, error) {
	status := func() (*tierqv1.FleetStatusResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, a.TimeoutOr(queueTimeout))
		defer cancel()
		return c.FleetStatus(ctx)
	}
	st, err := status()
	if err != nil {
		return nil, err
	}
	answers := askOpenFiles(ctx, a, st)
	d.unresponsive = map[string]bool{}
	for _, h := range st.Hosts {
		if h.Api != "" && (!h.Alive || h.Stalled() || answers[h.Id].err != nil) {
			d.unresponsive[h.Api] = true
		}
	}
	if len(d.unresponsive) > 0 {
		// Fetch the status again, because it may only now show that a hanging host is silent.
		if now, err := status(); err == nil {
			st = now
		}
	}
	st = afterElection(ctx, d, st, func(st *tierqv1.FleetStatusResponse) bool {
		return doctor.CatalogElects(st) || doctor.Unsettled(st)
	}, c.FleetStatus)
	d.Fleet(st)
	for _, h := range st.Hosts {
		switch answer := answers[h.Id]; {
		case answer == nil: // The host has joined since the first status, so it was not asked.
		case answer.err == nil:
			d.OpenFiles(h.Id, answer.files)
		case h.Alive:
			d.check("open-files", fmt.Sprintf("host %d", h.Id), false, resultWarn,
				"the host cannot be asked: %v", answer.err)
		}
	}
	return st, nil
}

// askOpenFiles asks all live full hosts concurrently about their open files, and returns the answers by host id.
func askOpenFiles(ctx context.Context, a *cli.App, st *tierqv1.FleetStatusResponse) map[uint64]*openFiles {
	answers := map[uint64]*openFiles{}
	var calls sync.WaitGroup
	for _, h := range st.Hosts {
		answer := &openFiles{}
		if answers[h.Id] = answer; h.Self {
			answer.files = st.OpenFiles
		} else if h.Alive && h.Api != "" {
			calls.Go(func() {
				answer.err = a.WithHostClient(ctx, h.Api, func(ctx context.Context, c *client.Client) error {
					own, err := c.FleetStatus(ctx)
					answer.files = own.GetOpenFiles()
					return err
				})
			})
		}
	}
	calls.Wait()
	return answers
}
