package fleet

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func statusCommand(a *cli.App) *cobra.Command {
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
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, _ []string) error {
			if err := a.CheckTenant(ctx, c); err != nil {
				return err
			}
			st, err := c.FleetStatus(ctx)
			if err != nil {
				return err
			}
			defer noteColdCatchUp(a, st)
			defer notePorts(a, st)
			defer noteHealth(a, st)
			return printStatus(a, st)
		}),
	}
}

func printStatus(a *cli.App, st *tierqv1.FleetStatusResponse) error {
	head := cli.NewTable("FLEET", "HOST", "VERSION", "UPTIME_S", "CATALOG_LEADER", "CATALOG_EPOCH", "CATALOG_VERSION")
	row := []any{st.FleetId, st.Host, st.Version, st.UptimeMs / 1000, st.CatalogLeaderHost, st.CatalogLeaderEpoch, st.CatalogVersion}
	hosts := cli.NewTable("HOST", "ROLE", "ALIVE", "ANSWERS", "API", "DOMAIN", "SILENT")
	forPerson := a.OutIsTerminal && !a.JSON
	if forPerson {
		hosts.Columns[3] = "ASKED"
	}
	for _, h := range st.Hosts {
		silent := any((time.Duration(h.SilentMs) * time.Millisecond).String())
		if a.JSON {
			silent = h.SilentMs
		}
		asked := any(h.Self)
		if forPerson && !h.Self {
			asked = nil
		}
		hosts.AddRow(h.Id, h.Role, h.Alive, asked, h.Api, h.Domain, silent)
	}
	addHealth(hosts, st.Hosts)
	addStandby(hosts, st.Hosts)
	if a.JSON {
		hosts.Columns[6] = "SILENT_MS"
		hj, err := hosts.JSONArray()
		if err != nil {
			return err
		}
		head.Columns = append(head.Columns, "HOSTS")
		head.AddRow(append(row, hj)...)
		return a.PrintOne(head)
	}
	head.AddRow(row...)
	if err := head.WriteText(a.Out); err != nil {
		return err
	}
	fmt.Fprintln(a.Out)
	return hosts.WriteText(a.Out)
}
