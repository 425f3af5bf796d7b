package queue

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/host/catalog"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// layoutChange requests and follows a change of the replica layout, which is the number of full replicas and witnesses.
// The change applies to the named queue, or to all queues if the name is empty.
type layoutChange struct {
	app   *cli.App
	queue string
}

func (r layoutChange) call(ctx context.Context, c *client.Client,
	change *tierqv1.LayoutChange) (*tierqv1.ChangeLayoutResponse, error) {
	if r.queue == "" {
		return c.ChangeFleetLayout(ctx, change)
	}
	return c.ChangeLayout(ctx, r.queue, change)
}

// configureAllQueues implements `tierq queue configure --all`, which shows or changes the replica layout of all queues.
func configureAllQueues(ctx context.Context, a *cli.App, flags *layoutFlags) error {
	change, err := flags.change(catalog.Layout{})
	if err != nil {
		return err
	}
	r := layoutChange{app: a}
	var res *tierqv1.ChangeLayoutResponse
	err = a.WithClient(ctx, func(ctx context.Context, c *client.Client) (err error) {
		res, err = r.call(ctx, c, change)
		return err
	})
	switch {
	case err != nil:
		return err
	case change.DryRun:
		return r.printForecast(res)
	case !flags.noWait && (change.Cancel || change.Replicas != 0):
		if res, err = r.await(ctx, res); err != nil {
			return err
		}
	case res.Blocked != "":
		a.Note(layoutProgress(res))
	}
	t := cli.NewTable("REPLICAS", "WITNESSES", "QUEUES_CHANGED", "PARTITIONS_LEFT", "MOVING")
	t.AddRow(res.Replicas, res.Witnesses, res.Queues, res.PartitionsLeft, len(res.Moves))
	return a.PrintOne(t)
}

// printForecast prints the result of a dry run: a row for each host with the replicas and bytes that it would gain or
// lose, and the totals on stderr.
func (r layoutChange) printForecast(res *tierqv1.ChangeLayoutResponse) error {
	t := cli.NewTable("HOST", "ROLE", "REPLICAS_ADDED", "REPLICAS_REMOVED", "BYTES_ADDED", "BYTES_REMOVED",
		"ROOM_BYTES_NEEDED", "FITS")
	var bytes uint64
	for _, h := range res.Hosts {
		t.AddRow(h.Host, h.Role, h.ReplicasAdded, h.ReplicasRemoved, h.BytesAdded, h.BytesRemoved, h.RoomNeeded, h.Fits)
		bytes += h.BytesAdded
	}
	fmt.Fprintf(r.app.Err, "dry run: queues that would get another layout: %d; partitions to change: %d; to copy: %s\n",
		res.Queues, res.PartitionsLeft, humanize.IBytes(bytes))
	if res.Blocked != "" {
		r.app.Note("some partitions could not change: " + res.Blocked)
	}
	return r.app.Print(t)
}

// await polls until every partition has the new layout, and prints the progress on stderr whenever it changes. It keeps
// polling after temporary errors, so it survives the loss of a host.
func (r layoutChange) await(ctx context.Context,
	first *tierqv1.ChangeLayoutResponse) (res *tierqv1.ChangeLayoutResponse, _ error) {
	res = first
	if res.PartitionsLeft == 0 {
		return res, nil
	}
	err := r.app.WithClientFor(ctx, time.Hour, func(ctx context.Context, c *client.Client) error {
		for said := ""; ; {
			if text := layoutProgress(res); text != said {
				said = text
				fmt.Fprintln(r.app.Err, text)
			}
			if res.PartitionsLeft == 0 {
				return nil
			}
			select {
			case <-ctx.Done():
				return cli.CheckFailed(said + ": the change continues in the fleet; repeat the command to watch, or " +
					"undo the change with --cancel")
			case <-time.After(cli.PollInterval):
			}
			switch now, err := r.call(ctx, c, nil); {
			case code.Is(err, code.UnknownQueue, code.NotPermitted, code.AuthFailed, code.TokenExpired):
				return err
			case err != nil:
			case now.Replicas != first.Replicas && first.Queues > 0 && r.queue != "":
				return code.New(code.MutationFenced, "someone has cancelled the change, or requested another layout")
			default:
				res, now.Queues = now, first.Queues
			}
		}
	})
	return res, err
}

func layoutProgress(res *tierqv1.ChangeLayoutResponse) string {
	if res.PartitionsLeft == 0 {
		return "every partition has its layout"
	}
	text := fmt.Sprintf("partitions left to change: %d, moving: %d", res.PartitionsLeft, len(res.Moves))
	if res.Blocked != "" {
		text += "; blocked: " + res.Blocked
	}
	return text
}
