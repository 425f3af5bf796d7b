package shard

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

const (
	watchEvery = time.Second
	// maxEmptyPolls is the number of consecutive empty responses after which a watch ends. One would not be enough,
	// because a host that has just started needs a moment to begin its catch-up.
	maxEmptyPolls = 4
)

// catchUpWatch holds the flags and the request of one run of `tierq shard watch`.
type catchUpWatch struct {
	app          *cli.App
	request      tierqv1.ListCatchUpsRequest
	only         *target
	once, follow bool
}

func shardWatch(a *cli.App) *cobra.Command {
	w := &catchUpWatch{app: a}
	c := &cobra.Command{
		Use:   "watch [QUEUE[/PARTITION]]",
		Short: "watch replicas catch up or heal: phase, progress, rate and sources",
		Long: "Watch the replicas that are fetching their state from other replicas (swarm catch-up). The command\n" +
			"prints a table after each change, at most once a second. It ends when no replica has fetched\n" +
			"anything for 3 s. A replica is not listed if it catches up from the Raft log, or gets a small state\n" +
			"through Raft.\n\n" +
			"The command requires an operator's token. The exit code is 4 if --timeout or a signal ends the\n" +
			"command while a replica is listed.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if w.once && w.follow {
				return cli.Usagef("give --once or --follow, not both")
			}
			if w.request.OwnTenant = a.Tenant != ""; len(args) == 1 {
				if err := w.narrow(cmd.Context(), args[0]); err != nil {
					return err
				}
			}
			return a.WithRetryingClient(cmd.Context(), w.run)
		},
	}
	c.Flags().BoolVar(&w.once, "once", false, "print the current state, and exit")
	c.Flags().BoolVar(&w.follow, "follow", false, "keep watching even if no replica is catching up")
	return c
}

// narrow restricts the watch to the queue or partition that the argument names, as QUEUE or QUEUE/PARTITION.
func (w *catchUpWatch) narrow(ctx context.Context, name string) error {
	targets, err := targets(ctx, w.app, name, cli.PartitionFlag{})
	var named bool
	if w.request.Queue, _, named = strings.Cut(name, "/"); err != nil || !named {
		return err
	}
	w.only = &targets[0]
	return w.app.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		// This call only serves to fail if the partition does not exist.
		_, err := c.CheckStatus(ctx, w.only.queue, w.only.partition)
		return err
	})
}

func (w *catchUpWatch) run(ctx context.Context, c *client.Client) error {
	var last *tierqv1.ListCatchUpsResponse
	for quiet := 0; ctx.Err() == nil; {
		now, err := c.ListCatchUps(ctx, &w.request)
		if ctx.Err() != nil && last != nil {
			break
		}
		if err != nil {
			return err
		}
		now.CatchUps = slices.DeleteFunc(now.CatchUps, func(r *tierqv1.CatchUp) bool {
			return w.only != nil && r.Partition != w.only.partition
		})
		if !proto.Equal(last, now) {
			err = w.show(now)
		}
		if last, quiet = now, quiet+1; len(now.CatchUps) > 0 {
			quiet = 0
		}
		if err != nil || w.once || quiet >= maxEmptyPolls && !w.follow {
			return err
		}
		select {
		case <-ctx.Done():
		case <-time.After(watchEvery):
		}
	}
	if len(last.GetCatchUps()) > 0 {
		return cli.CheckFailed("the watch has ended, but the catch-up continues: repeat the command to watch")
	}
	return nil
}

func (w *catchUpWatch) show(res *tierqv1.ListCatchUpsResponse) error {
	if len(res.CatchUps) == 0 && !w.app.JSON {
		_, err := fmt.Fprintln(w.app.Out, "no replica is catching up")
		return err
	}
	t := cli.NewTable("QUEUE", "PARTITION", "HOST", "HEAL", "PHASE", "FETCHED", "MISSING", "REUSED", "PER_SECOND",
		"SOURCES", "REASON", "TENANT")
	for _, r := range res.CatchUps {
		t.AddRow(r.Queue, r.Partition, r.Host, r.Heal, r.Phase, w.size(r.FetchedBytes), w.size(r.MissingBytes),
			w.size(r.ReusedBytes), w.size(r.BytesPerSecond), w.sources(r.Sources), r.Reason, r.Tenant)
	}
	if res.Omitted > 0 {
		w.app.Note(fmt.Sprintf("%d more replicas are not shown: name a queue", res.Omitted))
	}
	return w.app.Print(t)
}

// size returns the cell for a size: a number of bytes with --json, and otherwise a text in MiB.
func (w *catchUpWatch) size(bytes uint64) any {
	switch {
	case w.app.JSON:
		return bytes
	case bytes == 0:
		return ""
	}
	return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20))
}

func (w *catchUpWatch) sources(all []*tierqv1.CatchUpSource) any {
	objects, texts := []map[string]any{}, []string{}
	for _, s := range all {
		objects = append(objects, map[string]any{"host": s.Host, "bytes": s.Bytes, "left_out": s.LeftOut})
		text := fmt.Sprintf("host %d: %v", s.Host, w.size(max(s.Bytes, 1)))
		if s.LeftOut != "" {
			text += " (left out: " + s.LeftOut + ")"
		}
		texts = append(texts, text)
	}
	if w.app.JSON {
		return objects
	}
	return strings.Join(texts, ", ")
}
