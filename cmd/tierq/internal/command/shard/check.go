package shard

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func shardCheck(a *cli.App) *cobra.Command {
	var in cli.PartitionFlag
	var ofCatalog bool
	c := &cobra.Command{
		Use:   "check [QUEUE[/PARTITION]]",
		Short: "run an anti-entropy check now, which compares the full replicas even under load",
		Long: "Run an anti-entropy check now. Each full replica reads its state at the same log index, and checks\n" +
			"its disk. A replica that is found wrong is quarantined. Progress goes to stderr. The command\n" +
			"requires an operator's token, and has no time limit unless you give --timeout.\n\n" +
			"The exit code is 0 if all replicas are equal, and 4 otherwise. The verdict not_compared does not\n" +
			"mean damage: it means that a replica could not take part.",
		RunE: func(cmd *cobra.Command, args []string) error {
			targets, err := targetsOrCatalog(cmd.Context(), a, args, in, ofCatalog)
			if err != nil {
				return err
			}
			return a.WithRetryingClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return checkAll(ctx, a, c, targets)
			})
		},
	}
	in.Register(c, "all partitions in turn")
	c.Flags().BoolVar(&ofCatalog, "catalog", false, "compare the catalog (the fleet's metadata) instead of a queue")
	return c
}

// checkAll runs an anti-entropy check on each partition in turn. It prints the results of the completed checks even if
// a later check fails.
func checkAll(ctx context.Context, a *cli.App, c *client.Client, targets []target) (failed error) {
	rows := cli.NewTable("PARTITION", "SHARD", "INDEX", "VERDICT", "REPLICA", "HOST", "OUTCOME", "KEYS", "ROOT",
		"REASON")
	var findings []string
	for _, t := range targets {
		round, err := t.check(ctx, c, checkProgress(a, t))
		if code.Is(err, code.NoLeader) { // Continue with the other partitions, which may have leaders.
			findings = append(findings, fmt.Sprintf("%s: not compared, because the %s has no leader: "+
				"run `tierq doctor`", t, t.kind()))
			continue
		}
		if err != nil && ctx.Err() != nil && t.catalog {
			findings = append(findings, "catalog: the wait has ended without a verdict, but a started round continues")
			break
		}
		if err != nil && ctx.Err() != nil {
			findings = append(findings, fmt.Sprintf("%s: the wait has ended without a verdict, but a started round "+
				"continues: see %s later", t, t.command("digest")))
			break
		}
		if failed = err; err != nil {
			break
		}
		for _, r := range round.Replicas {
			rows.AddRow(t.cell(), round.Shard, round.Index, round.Verdict, r.ReplicaId, r.Host, r.Outcome, r.Keys,
				shortRoot(a, r.Root), r.Reason)
		}
		if round.Verdict != verdictEqual {
			findings = append(findings, fmt.Sprintf("%s: %s", t, t.forDoctor().RoundAdvice(round)))
		}
	}
	if len(rows.Rows) > 0 || failed == nil {
		if err := a.Print(rows); err != nil {
			return err
		}
	}
	if last := len(findings) - 1; failed == nil && last >= 0 {
		findings, failed = findings[:last], cli.CheckFailed(findings[last])
	}
	for _, f := range findings {
		a.Note(f)
	}
	return failed
}

// shortRoot shortens a Merkle root hash to 16 characters, to keep the text table narrow. With --json it returns the
// whole hash.
func shortRoot(a *cli.App, root string) string {
	if a.JSON {
		return root
	}
	return root[:min(len(root), 16)]
}

// checkProgressEvery is the minimum time between two progress lines for the same phase of a check.
const checkProgressEvery = 2 * time.Second

// checkProgress returns a callback that prints the progress of a partition's anti-entropy check on stderr.
func checkProgress(a *cli.App, t target) func(*tierqv1.CheckRound) {
	var last *tierqv1.CheckRound
	var printed time.Time
	return func(round *tierqv1.CheckRound) {
		switch {
		case last == nil:
		case last.Id != round.Id:
			fmt.Fprintf(a.Err, "%s: the round was lost with its host, and another round has begun\n", t)
		case last.Phase == round.Phase && time.Since(printed) < checkProgressEvery:
			return
		}
		last, printed = round, time.Now()
		fmt.Fprintf(a.Err, "%s: %s\n", t, phaseText(round))
	}
}

func phaseText(round *tierqv1.CheckRound) string {
	const mib = 1 << 20
	var hosts []string
	switch round.Phase {
	case "checkpoint":
		return "committing a checkpoint"
	case "digest":
		for _, r := range round.Replicas {
			hosts = append(hosts, fmt.Sprintf("host %d %.1f of %.1f MiB",
				r.Host, float64(r.ReadBytes)/mib, float64(max(r.ReadBytes, r.SizeBytes))/mib))
		}
		return fmt.Sprintf("reading the state at index %d: %s", round.Index, strings.Join(hosts, ", "))
	case "inspect":
		for _, r := range round.Replicas {
			again := r.ReadBytes - min(r.ReadBytes, r.SizeBytes)
			hosts = append(hosts, fmt.Sprintf("host %d %.1f MiB", r.Host, float64(again)/mib))
		}
		return "checking the disks: " + strings.Join(hosts, ", ")
	case "diff":
		return "collecting the keys that differ"
	}
	return round.Phase
}
