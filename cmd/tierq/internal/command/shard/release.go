package shard

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func shardRelease(a *cli.App) *cobra.Command {
	var host uint64
	var yes, ofCatalog bool
	c := &cobra.Command{
		Use:   "release [QUEUE[/PARTITION]] --host HOST",
		Short: "end a replica's quarantine without repairing it, if no healthy replica is left",
		Long: "Let a quarantined replica serve again without repairing it. The replica may deliver wrong data, and\n" +
			"copy that data to other replicas. If a healthy replica exists, use `tierq shard rebuild` instead.\n" +
			"The command also releases a replica that has caught up, but has not been verified yet.\n\n" +
			"The command requires an operator's token. Without --yes, it only shows the replica, and exits with\n" +
			"4.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if host == 0 {
				return cli.Usagef("give --host: the host of the quarantined replica, as `tierq doctor` shows")
			}
			targets, err := targetsOrCatalog(cmd.Context(), a, args, cli.PartitionFlag{}, ofCatalog)
			if err != nil {
				return err
			}
			if len(targets) != 1 {
				return cli.Usagef("queue %s has %d partitions: name one, such as %[1]s/0", args[0], len(targets))
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return releaseReplica(ctx, a, c, targets[0], host, yes)
			})
		},
	}
	c.Flags().Uint64Var(&host, "host", 0, "the host of the quarantined replica")
	c.Flags().BoolVar(&yes, "yes", false, "confirm the release; without this flag the command only shows the replica")
	c.Flags().BoolVar(&ofCatalog, "catalog", false,
		"release the replica of the catalog (the fleet's metadata) instead of a queue's")
	return c
}

func releaseReplica(ctx context.Context, a *cli.App, c *client.Client, t target, host uint64, yes bool) error {
	st, err := t.status(ctx, c)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(st.Replicas, func(r *tierqv1.ReplicaStanding) bool { return r.Host == host })
	if i < 0 && t.catalog {
		return cli.Usagef("--host %d has no full replica of the catalog: name the host of the quarantined one", host)
	}
	if i < 0 {
		return cli.Usagef("--host %d has no full replica of %s; %s lists the replicas", host, t, t.command("digest"))
	}
	r := st.Replicas[i]
	result, refusal := "unchanged", ""
	switch dispute := t.forDoctor().DisputeAdvice(st, r); {
	case r.Error != "":
		refusal = r.Error + ": only the replica's own host can end a quarantine"
	case dispute != "":
		refusal = "the replica is not quarantined; " + dispute
	case r.Standing == standingUnproven && !yes:
		refusal = "the replica would serve a fetched or repaired state that no round has compared. " +
			"Accept that with --yes"
	case r.Standing != standingQuarantined && r.Standing != standingUnproven:
		result = "not quarantined"
	case !yes:
		refusal = t.releaseWarning(st, host)
	default:
		if err := t.release(ctx, c, host); err != nil {
			return err
		}
		result = "released"
	}
	row := cli.NewTable("PARTITION", "SHARD", "REPLICA", "HOST", "RESULT", "REASON")
	row.AddRow(t.cell(), st.Shard, r.ReplicaId, host, result, r.Reason)
	if err := a.PrintOne(row); err != nil || refusal == "" {
		return err
	}
	return cli.CheckFailed("nothing was changed: " + refusal)
}

func (t target) releaseWarning(st *tierqv1.CheckStatusResponse, host uint64) string {
	text := "a released replica may deliver wrong data, and copy that data to other replicas. Accept that with --yes"
	for _, r := range st.Replicas {
		if r.Standing != standingQuarantined {
			return fmt.Sprintf("%s. The replica on host %d is not quarantined, so prefer %s while host %[2]d runs",
				text, r.Host, t.command("rebuild", "--host", host))
		}
	}
	return text
}
