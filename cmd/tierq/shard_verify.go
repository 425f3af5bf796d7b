package main

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func shardVerify(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "verify QUEUE",
		Short: "read every full replica whole and check each record by itself; exit 4 when one is damaged or not read",
		Long: "Read every full replica of a queue whole, while it goes on, and check each record by itself. When tierq shard digest says that two\n" +
			"replicas differ, this says which of them has a record with a wrong checksum. It moves all of the queue's bytes over the network.",
		Args: queueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withPatience(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				q, err := c.DescribeQueue(ctx, args[0])
				if err != nil {
					return err
				}
				found, err := backup.Examine(ctx, c, args[0], a.reporter("read"))
				if err != nil {
					return err
				}
				if isCancelled(ctx) { // A read that was cut off says nothing about its replica.
					return cutShort("not every replica was read, so there is no verdict")
				}
				return a.printExamined(q, found)
			})
		},
	}
}

func (a *app) printExamined(q *tierqv1.Queue, found []backup.Examined) error {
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
	t := newTable("PARTITION", "HOST", "RESULT", "INDEX", "KEYS", "BYTES", "ERROR")
	bad := max(0, full-len(found))
	for _, e := range found {
		result, text := resultOK, ""
		if e.Err != nil {
			result, text = resultFail, e.Err.Error()
			bad++
		}
		// A host without an address is read at ADDRESS/hosts/ID.
		t.add(e.Partition, hosts[path.Base(e.API)], result, e.Found.Index, e.Found.Keys, e.Found.Bytes, text)
	}
	for _, p := range q.Partitions {
		for _, r := range p.Replicas {
			read := func(e backup.Examined) bool {
				return e.Partition == int(p.Number) && hosts[path.Base(e.API)] == r.Host
			}
			if r.Role == "full" && !slices.ContainsFunc(found, read) {
				t.add(p.Number, r.Host, resultFail, 0, 0, 0, "the host serves no read: run `tierq doctor`")
			}
		}
	}
	if err := a.print(t); err != nil {
		return err
	}
	if bad > 0 {
		return &checkError{fmt.Sprintf("%d of %d replicas are damaged, or were not read", bad, max(full, len(found)))}
	}
	return nil
}
