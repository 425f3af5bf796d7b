package main

import (
	"context"
	"fmt"
	"sync"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// examineFiles asks each full host that is alive for its limit of open files.
func (a *app) examineFiles(ctx context.Context, d *examination, fleet *tierqv1.FleetStatusResponse) {
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	files, errs := make([]*tierqv1.OpenFiles, len(fleet.Hosts)), make([]error, len(fleet.Hosts))
	var calls sync.WaitGroup
	for i, h := range fleet.Hosts {
		if h.Self {
			files[i] = fleet.OpenFiles
		} else if h.Alive && h.Api != "" {
			calls.Go(func() { files[i], errs[i] = a.openFilesAt(ctx, h.Api) })
		}
	}
	calls.Wait()
	for i, f := range files {
		host := fleet.Hosts[i].Id
		if errs[i] != nil {
			d.check("open-files", fmt.Sprintf("host %d", host), false, resultWarn,
				"the host cannot be asked: %v", errs[i])
			continue
		}
		d.OpenFiles(host, f)
	}
}

func (a *app) openFilesAt(ctx context.Context, addr string) (files *tierqv1.OpenFiles, err error) {
	o, err := a.options()
	if err != nil {
		return nil, err
	}
	o.Addrs, o.FailFast = []string{addr}, true
	err = withOptions(ctx, o, func(ctx context.Context, c *client.Client) error {
		status, err := c.FleetStatus(ctx)
		files = status.GetOpenFiles()
		return err
	})
	return files, err
}
