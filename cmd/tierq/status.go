package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func statusCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "show the fleet (cluster) and the health of its hosts",
		Long: "Show the fleet (cluster) as one host sees it. ALIVE says whether that host hears from the listed\n" +
			"host. ASKED marks the host that this command asked. A pipe and --json call that column ANSWERS, so\n" +
			"\"no\" there is not a fault.\n\n" +
			"HEALTH is the same on every host: healthy, slow, stalled, cut-off, or gone if no host hears from it.\n" +
			"CAUSE is disk, engine or links, and stderr has the details.\n\n" +
			"Stderr also names each host that is alive but unreachable on its raft or peer port, and each host\n" +
			"whose cold (idle) replicas are still catching up.",
		RunE: a.calling(func(ctx context.Context, c *client.Client, _ []string) error {
			if err := a.checkTenant(ctx, c); err != nil {
				return err
			}
			st, err := c.FleetStatus(ctx)
			if err != nil {
				return err
			}
			defer a.noteReturns(st)
			defer a.notePorts(st)
			defer a.noteHealth(st)
			return a.printStatus(st)
		}),
	}
}

func (a *app) printStatus(st *tierqv1.FleetStatusResponse) error {
	head := newTable("FLEET", "HOST", "VERSION", "UPTIME_S", "CATALOG_LEADER", "CATALOG_EPOCH", "CATALOG_VERSION")
	row := []any{st.FleetId, st.Host, st.Version, st.UptimeMs / 1000, st.CatalogLeaderHost, st.CatalogLeaderEpoch, st.CatalogVersion}
	hosts := newTable("HOST", "ROLE", "ALIVE", "ANSWERS", "API", "DOMAIN", "SILENT")
	forPerson := a.outIsTerminal && !a.json
	if forPerson {
		hosts.columns[3] = "ASKED"
	}
	for _, h := range st.Hosts {
		silent := any((time.Duration(h.SilentMs) * time.Millisecond).String())
		if a.json {
			silent = h.SilentMs
		}
		asked := any(h.Self)
		if forPerson && !h.Self {
			asked = nil
		}
		hosts.add(h.Id, h.Role, h.Alive, asked, h.Api, h.Domain, silent)
	}
	addHealth(hosts, st.Hosts)
	if a.json {
		hosts.columns[6] = "SILENT_MS"
		hj, err := hosts.array()
		if err != nil {
			return err
		}
		head.columns = append(head.columns, "HOSTS")
		head.add(append(row, hj)...)
		return a.printOne(head)
	}
	head.add(row...)
	if err := head.writeText(a.out); err != nil {
		return err
	}
	fmt.Fprintln(a.out)
	return hosts.writeText(a.out)
}
