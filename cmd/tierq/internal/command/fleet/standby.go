package fleet

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func hostStandby(a *cli.App) *cobra.Command {
	var off bool
	c := &cobra.Command{
		Use:   "standby HOST",
		Short: "make a full host a standby, which leads and delivers only if no other can",
		Long: "Make a full host a standby, for example a host in another region. A standby holds replicas and\n" +
			"votes, but leads and delivers only while no other replica can. It gives its leaders and homes to the\n" +
			"other hosts within seconds. The host need not be running.\n\n" +
			"tierq host list shows how far each standby is behind.",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := cli.ParseHostID(args[0])
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if err := c.SetStandby(ctx, id, !off); err != nil {
					return err
				}
				t := cli.NewTable("HOST", "STANDBY")
				t.AddRow(id, !off)
				return a.PrintOne(t)
			})
		},
	}
	c.Flags().BoolVar(&off, "off", false, "make the host an ordinary full host again")
	return c
}

// addStandby appends the column STANDBY if any host is a standby, and reports whether it did.
func addStandby[H interface{ GetStandby() bool }](t *cli.Table, hosts []H) bool {
	if !slices.ContainsFunc(hosts, H.GetStandby) {
		return false
	}
	t.Columns = append(t.Columns, "STANDBY")
	for i, h := range hosts {
		t.Rows[i] = append(t.Rows[i], h.GetStandby())
	}
	return true
}

// addStandbyLag appends the columns STANDBY, LAG_S and LAG_ENTRIES if any host is a standby.
func addStandbyLag(t *cli.Table, l *tierqv1.ListHostsResponse) {
	if !addStandby(t, l.Hosts) {
		return
	}
	t.Columns = append(t.Columns, "LAG_S", "LAG_ENTRIES")
	for i, h := range l.Hosts {
		var seconds, entries any
		for _, lag := range l.GetStandby().GetHosts() {
			if lag.Host == h.Id {
				seconds = int64((time.Duration(lag.LagMs) * time.Millisecond).Round(time.Second) / time.Second)
				entries = lag.LagEntries
			}
		}
		t.Rows[i] = append(t.Rows[i], seconds, entries)
	}
}
