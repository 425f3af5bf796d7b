package shard

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func shardVerify(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "verify QUEUE",
		Short: "verify the checksum of every record on every full replica",
		Long: "Read all data of every full replica of a queue, and verify each record's checksum. The queue stays\n" +
			"in use. If `tierq shard digest` reports that two replicas differ, this command shows which one has a\n" +
			"damaged record. It transfers the whole queue over the network. The exit code is 4 if a replica is\n" +
			"damaged or could not be read.",
		Args: cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithRetryingClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				q, err := c.DescribeQueue(ctx, args[0])
				if err != nil {
					return err
				}
				found, err := backup.Examine(ctx, c, args[0], a.BackupProgress("read"))
				if err != nil {
					return err
				}
				if cli.IsCancelled(ctx) {
					// Print no results, because an interrupted read would make a healthy replica look damaged.
					return cli.Cancelled("not every replica was read, so there is no verdict")
				}
				return printExamined(a, q, found)
			})
		},
	}
}

func printExamined(a *cli.App, q *tierqv1.Queue, found []backup.Examined) error {
	hosts := map[string]uint64{}
	full := 0
	for _, p := range q.Partitions {
		for _, r := range p.Replicas {
			if r.Role == "full" {
				hosts[cmp.Or(r.Api, fmt.Sprint(r.Host))] = r.Host
				full++
			}
		}
	}
	t := cli.NewTable("PARTITION", "HOST", "RESULT", "INDEX", "KEYS", "BYTES", "ERROR")
	bad := max(0, full-len(found))
	for _, e := range found {
		result, text := doctor.OK, ""
		if e.Err != nil {
			result, text = doctor.Fail, e.Err.Error()
			bad++
		}
		// e.API is normally the host's address. A host without an API address is read through another host, at
		// ADDRESS/hosts/ID. So path.Base gives either the address or the id, and the map above has the host under that
		// key.
		t.AddRow(e.Partition, hosts[path.Base(e.API)], result, e.Found.Index, e.Found.Keys, e.Found.Bytes, text)
	}
	for _, p := range q.Partitions {
		for _, r := range p.Replicas {
			read := func(e backup.Examined) bool {
				return e.Partition == int(p.Number) && hosts[path.Base(e.API)] == r.Host
			}
			if r.Role == "full" && !slices.ContainsFunc(found, read) {
				t.AddRow(p.Number, r.Host, doctor.Fail, 0, 0, 0, "the host does not answer reads: run `tierq doctor`")
			}
		}
	}
	if err := a.Print(t); err != nil {
		return err
	}
	if bad > 0 {
		return cli.CheckFailedf("%d of %d replicas are damaged, or were not read", bad, max(full, len(found)))
	}
	return nil
}
