package shard

import (
	"context"
	"encoding/hex"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

const maxDiffKeys = 1000

func shardDiff(a *cli.App) *cobra.Command {
	var in cli.PartitionFlag
	var limit uint32
	var ofCatalog bool
	c := &cobra.Command{
		Use:   "diff [QUEUE[/PARTITION]]",
		Short: "show the storage keys in which the replicas last differed, with each replica's value",
		Long: "Show the storage keys in which the replicas differed, from the newest anti-entropy check that found\n" +
			"a difference. The command runs no new check, and exits with 0 even if it shows differences. The\n" +
			"record stays after a rebuild, so see LAST_VERDICT for the result of the most recent check.\n\n" +
			"VALUE is decoded and shortened, and may show a message's body. HASH covers the whole value.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 || limit > maxDiffKeys {
				return cli.Usagef("--limit %d: use 1 to %d", limit, maxDiffKeys)
			}
			targets, err := targetsOrCatalog(cmd.Context(), a, args, in, ofCatalog)
			if err != nil {
				return err
			}
			return a.WithRetryingClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				diffs, err := readDiffs(ctx, a, c, targets, limit)
				if err != nil {
					return err
				}
				return printDiffs(a, diffs)
			})
		},
	}
	in.Register(c, cli.AllPartitions)
	c.Flags().Uint32Var(&limit, "limit", 100, "maximum number of keys per partition, up to 1000")
	c.Flags().BoolVar(&ofCatalog, "catalog", false, "show the catalog (the fleet's metadata) instead of a queue")
	return c
}

// partitionDiff holds the recorded differences between the replicas of one partition, and the verdict of its latest
// check.
type partitionDiff struct {
	*tierqv1.ShardDiffResponse
	of          target
	lastVerdict string
}

// readDiffs fetches the recorded differences of each partition. A partition without such a record is left out, with a
// note on stderr.
func readDiffs(ctx context.Context, a *cli.App, c *client.Client, targets []target,
	limit uint32) ([]partitionDiff, error) {
	var diffs []partitionDiff
	for _, t := range targets {
		res, err := c.ShardDiff(ctx, &tierqv1.ShardDiffRequest{
			Queue: t.queue, Partition: t.partition, Catalog: t.catalog, Limit: limit,
		})
		if err != nil {
			return nil, err
		}
		st, err := t.status(ctx, c)
		if err != nil {
			return nil, err
		}
		for _, r := range st.Replicas {
			if r.Error != "" {
				fmt.Fprintf(a.Err, "%s: evidence may be missing: %s\n", t, r.Error)
			}
		}
		if res.Round == nil {
			fmt.Fprintf(a.Err, "%s: no difference is on record; %s compares now\n", t, t.command("check"))
			continue
		}
		if res.Omitted > 0 && len(res.Differences) == int(limit) && limit < cli.MaxPage {
			fmt.Fprintf(a.Err, "%s: the list is truncated after key %d: --limit %d shows more\n", t, limit, cli.MaxPage)
		}
		diffs = append(diffs, partitionDiff{res, t, st.GetLast().GetVerdict()})
	}
	return diffs, nil
}

// printDiffs prints one table of the checks that found differences, and one table of the differing keys. With --json,
// the keys are nested in the object of their check.
func printDiffs(a *cli.App, diffs []partitionDiff) error {
	rounds := cli.NewTable("PARTITION", "SHARD", "INDEX", "CHECKED", "VERDICT", "LAST_VERDICT", "KEYS", "OMITTED",
		"INCOMPLETE", "DIFFERENCES")
	keys := cli.NewTable("PARTITION", "KEY", "HOST", "OUTCOME", "BYTES", "HASH", "VALUE")
	for _, d := range diffs {
		sides := d.sides()
		nested, err := sides.JSONArray()
		if err != nil {
			return err
		}
		rounds.AddRow(d.of.cell(), d.Round.Shard, d.Round.Index, timeCell(d.Round.BeganUnixMs), d.Round.Verdict,
			d.lastVerdict, len(d.Differences)+int(d.Omitted), d.Omitted, d.Incomplete, nested)
		for _, row := range sides.Rows {
			keys.AddRow(append([]any{d.of.cell()}, row...)...)
		}
	}
	if a.JSON {
		return rounds.WriteJSON(a.Out)
	}
	rounds.Columns = rounds.Columns[:len(rounds.Columns)-1]
	if err := rounds.WriteText(a.Out); err != nil || len(keys.Rows) == 0 {
		return err
	}
	fmt.Fprintln(a.Out)
	return keys.WriteText(a.Out)
}

// sides returns a table with one row for each replica's value of each differing key. The columns after VALUE appear
// only in JSON.
func (d partitionDiff) sides() *cli.Table {
	t := cli.NewTable("KEY", "HOST", "OUTCOME", "BYTES", "HASH", "VALUE", "MISSING", "REPLICA", "KEY_HEX")
	for _, k := range d.Differences {
		for _, s := range k.Sides {
			value := s.Text
			if s.Missing {
				value = "(missing)"
			}
			t.AddRow(k.Name, s.Host, ofReplica(d.Round.Replicas, s.ReplicaId).GetOutcome(), s.SizeBytes, s.Hash, value,
				s.Missing, s.ReplicaId, hex.EncodeToString(k.Key))
		}
	}
	return t
}
