package shard

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func shardCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("shard",
		"check, rebuild and recover the replicas of a partition (one shard, or Raft group)",
		shardCheck(a), shardDiff(a), shardDigest(a), shardVerify(a), shardRebuild(a), shardRelease(a), shardRecover(a),
		shardWatch(a))
}

func shardDigest(a *cli.App) *cobra.Command {
	var in cli.PartitionFlag
	var wait bool
	c := &cobra.Command{
		Use:   "digest QUEUE[/PARTITION]",
		Short: "show and compare the digests (state hashes) of the full replicas",
		Long: "Show each full replica's digest, a hash of its state at its own applied log index. STANDING says\n" +
			"whether the replica is trusted, and OUTCOME is its result in the last anti-entropy check. The exit\n" +
			"code is 4 if digests differ at the same index, or if a replica is quarantined, disputed or flawed.\n\n" +
			"The replicas of a busy queue answer at different indexes, so their digests cannot be compared. Use\n" +
			"`tierq shard check` for such a queue.",
		RunE: func(cmd *cobra.Command, args []string) error {
			targets, err := targets(cmd.Context(), a, args[0], in)
			if err != nil {
				return err
			}
			return a.WithClientFor(cmd.Context(), time.Minute, func(ctx context.Context, c *client.Client) error {
				for _, t := range targets {
					err = errors.Join(err, compareDigests(ctx, a, c, t, wait))
				}
				return err
			})
		},
	}
	in.Register(c, "all partitions in turn")
	c.Flags().BoolVar(&wait, "wait", false,
		"retry until all replicas answer at the same index, or until --timeout ends")
	return c
}

const digestPause = 200 * time.Millisecond

func compareDigests(ctx context.Context, a *cli.App, c *client.Client, t target, wait bool) error {
	st, err := c.CheckStatus(ctx, t.queue, t.partition)
	if err != nil && !code.Is(err, code.Malformed) { // Older hosts lack CheckStatus, but can still report digests.
		return err
	}
	alarms := t.forDoctor().Alarms(st)
	var res *tierqv1.ShardDigestResponse
	for {
		now, err := c.ShardDigest(ctx, t.queue, t.partition)
		switch {
		case err == nil:
			res = now
		case res == nil || ctx.Err() == nil:
			return err
		}
		// Any other error means that the time has run out. The last response is then printed.
		equal, comparable, detail := doctor.CompareDigests(res.Replicas)
		if !comparable && wait && len(alarms) == 0 {
			select {
			case <-time.After(digestPause):
				continue
			case <-ctx.Done():
			}
		}
		if err := a.Print(digestTable(res, st)); err != nil {
			return err
		}
		switch {
		case len(alarms) > 0:
			return cli.CheckFailedf("%s: %s", t, strings.Join(alarms, "; "))
		case !equal:
			return cli.CheckFailed("the replicas differ: " + detail + ": " + t.command("check") +
				" may say which of them is wrong; RB-2 of the runbook says what to do")
		case !comparable && wait:
			return cli.CheckFailed("not comparable: " + detail + ": bring a missing replica back, or run " +
				t.command("check"))
		case !comparable:
			fmt.Fprintf(a.Err, "not comparable: %s: %s compares at one index\n", detail, t.command("check"))
		}
		return nil
	}
}

// digestTable returns a table with one row for each replica's digest. If st is not nil, the table also shows each
// replica's standing, and its result in the last anti-entropy check.
func digestTable(res *tierqv1.ShardDigestResponse, st *tierqv1.CheckStatusResponse) *cli.Table {
	t := cli.NewTable("SHARD", "REPLICA", "HOST", "APPLIED_INDEX", "DIGEST", "ERROR")
	if st != nil {
		t.Columns = append(t.Columns, "STANDING", "CHECKPOINT", "CHECKED", "OUTCOME")
	}
	for _, r := range res.Replicas {
		last := st.GetLast()
		checked := ofReplica(last.GetReplicas(), r.ReplicaId)
		if checked == nil { // The replica was created after the last check, so that check says nothing about it.
			last = nil
		}
		t.AddRow(res.Shard, r.ReplicaId, r.Host, r.AppliedIndex, r.Digest, r.Error,
			ofReplica(st.GetReplicas(), r.ReplicaId).GetStanding(),
			last.GetIndex(), timeCell(last.GetBeganUnixMs()), checked.GetOutcome())
	}
	return t
}
