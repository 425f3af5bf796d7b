package main

import (
	"context"
	"encoding/hex"
	"fmt"

	"github.com/spf13/cobra"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

const maxDiffKeys = 1000

func shardDiff(a *app) *cobra.Command {
	var in partitionFlag
	var limit uint32
	c := &cobra.Command{
		Use:   "diff QUEUE[/PARTITION]",
		Short: "show the storage keys in which the replicas last differed, with each replica's value",
		Long: "Show the storage keys in which the replicas differed, from the newest anti-entropy check that found\n" +
			"a difference. The command runs no new check, and exits with 0 even if it shows differences. The\n" +
			"record stays after a rebuild, so see LAST_VERDICT for the result of the most recent check.\n\n" +
			"VALUE is decoded and shortened, and may show a message's body. HASH covers the whole value.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 || limit > maxDiffKeys {
				return usagef("--limit %d: use 1 to %d", limit, maxDiffKeys)
			}
			targets, err := a.targets(cmd.Context(), args[0], in)
			if err != nil {
				return err
			}
			return a.withPatience(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				diffs, err := a.readDiffs(ctx, c, targets, limit)
				if err != nil {
					return err
				}
				return a.printDiffs(diffs)
			})
		},
	}
	in.add(c, allPartitions)
	c.Flags().Uint32Var(&limit, "limit", 100, "maximum number of keys per partition, up to 1000")
	return c
}

// partitionDiff is the evidence of one partition.
type partitionDiff struct {
	*tierqv1.ShardDiffResponse
	of          target
	lastVerdict string
}

// readDiffs leaves out the partitions without evidence, and says so.
func (a *app) readDiffs(ctx context.Context, c *client.Client, targets []target,
	limit uint32) ([]partitionDiff, error) {
	var diffs []partitionDiff
	for _, t := range targets {
		res, err := c.ShardDiff(ctx, &tierqv1.ShardDiffRequest{Queue: t.queue, Partition: t.partition, Limit: limit})
		if err != nil {
			return nil, err
		}
		st, err := c.CheckStatus(ctx, t.queue, t.partition)
		if err != nil {
			return nil, err
		}
		for _, r := range st.Replicas {
			if r.Error != "" {
				fmt.Fprintf(a.err, "%s: evidence may be missing: %s\n", t, r.Error)
			}
		}
		if res.Round == nil {
			fmt.Fprintf(a.err, "%s: no difference is on record; %s compares now\n", t, t.command("check"))
			continue
		}
		if res.Omitted > 0 && len(res.Differences) == int(limit) && limit < maxPage {
			fmt.Fprintf(a.err, "%s: the list is truncated after key %d: --limit %d shows more\n", t, limit, maxPage)
		}
		diffs = append(diffs, partitionDiff{res, t, st.GetLast().GetVerdict()})
	}
	return diffs, nil
}

// printDiffs prints a table of the rounds and a table of the keys. In JSON each round holds its keys.
func (a *app) printDiffs(diffs []partitionDiff) error {
	rounds := newTable("PARTITION", "SHARD", "INDEX", "CHECKED", "VERDICT", "LAST_VERDICT", "KEYS", "OMITTED",
		"INCOMPLETE", "DIFFERENCES")
	keys := newTable("PARTITION", "KEY", "HOST", "OUTCOME", "BYTES", "HASH", "VALUE")
	for _, d := range diffs {
		sides := d.sides()
		nested, err := sides.array()
		if err != nil {
			return err
		}
		rounds.add(d.of.partition, d.Round.Shard, d.Round.Index, timeCell(d.Round.BeganUnixMs), d.Round.Verdict,
			d.lastVerdict, len(d.Differences)+int(d.Omitted), d.Omitted, d.Incomplete, nested)
		for _, row := range sides.rows {
			keys.add(append([]any{d.of.partition}, row...)...)
		}
	}
	if a.json {
		return rounds.writeJSON(a.out)
	}
	rounds.columns = rounds.columns[:len(rounds.columns)-1]
	if err := rounds.writeText(a.out); err != nil || len(keys.rows) == 0 {
		return err
	}
	fmt.Fprintln(a.out)
	return keys.writeText(a.out)
}

// sides has a row for each side of each key. Only JSON shows the columns behind VALUE.
func (d partitionDiff) sides() *table {
	t := newTable("KEY", "HOST", "OUTCOME", "BYTES", "HASH", "VALUE", "MISSING", "REPLICA", "KEY_HEX")
	for _, k := range d.Differences {
		for _, s := range k.Sides {
			value := s.Text
			if s.Missing {
				value = "(missing)"
			}
			t.add(k.Name, s.Host, ofReplica(d.Round.Replicas, s.ReplicaId).GetOutcome(), s.SizeBytes, s.Hash, value,
				s.Missing, s.ReplicaId, hex.EncodeToString(k.Key))
		}
	}
	return t
}
