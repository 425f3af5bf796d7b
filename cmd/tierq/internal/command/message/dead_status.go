package message

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// The interval for polling a redrive starts at firstRedrivePoll, and doubles up to lastRedrivePoll.
const firstRedrivePoll, lastRedrivePoll = 10 * time.Millisecond, 500 * time.Millisecond

func deadStatus(a *cli.App) *cobra.Command {
	var group string
	var follow bool
	c := &cobra.Command{
		Use:   "status QUEUE [ID]",
		Short: "show the running and recent redrives of a queue",
		Args:  cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withRedrives(cmd.Context(), a, args, group,
				func(ctx context.Context, c *client.Client, all []*tierqv1.Redrive) (err error) {
					for i, r := range all {
						if follow && err == nil && (isActive(r) || len(args) > 1) {
							all[i], err = followRedrive(ctx, a, c, args[0], r)
							if err = cmp.Or(err, outcomeOf(all[i])); all[i].GetSkipped() > 0 {
								defer noteParked(ctx, a, c, args[0], r.GetGroup())
							}
						}
					}
					return errors.Join(a.Print(redriveTable(all...)), err)
				})
		},
	}
	c.Flags().StringVar(&group, "group", "", "only the redrives of this group")
	c.Flags().BoolVar(&follow, "follow", false,
		"wait until the redrives have ended, and fail unless all have completed")
	return c
}

func deadCancel(a *cli.App) *cobra.Command {
	var group string
	c := &cobra.Command{
		Use:   "cancel QUEUE [ID]",
		Short: "stop one redrive, or all running redrives of a queue; messages that are already redriven stay so",
		Args:  cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withRedrives(cmd.Context(), a, args, group,
				func(ctx context.Context, c *client.Client, all []*tierqv1.Redrive) (err error) {
					all = slices.DeleteFunc(all, func(r *tierqv1.Redrive) bool {
						return !isActive(r) && len(args) == 1
					})
					for i, r := range all {
						if all[i], err = c.CancelRedrive(ctx, args[0], r.GetId()); err != nil {
							return err
						}
					}
					for i := 0; i < len(all) && err == nil; i++ {
						all[i], err = followRedrive(ctx, a, c, args[0], all[i])
					}
					return errors.Join(a.Print(redriveTable(all...)), err)
				})
		},
	}
	c.Flags().StringVar(&group, "group", "", "only the redrives of this group")
	return c
}

// taskID checks the arguments QUEUE [ID] and the group's name, and returns 0 if there is no id. list is the command
// that shows the ids.
func taskID(args []string, group, list string) (uint64, error) {
	if err := cli.CheckQueueAndGroup(args[0], group); err != nil || len(args) == 1 {
		return 0, err
	}
	id, err := strconv.ParseUint(args[1], 10, 64)
	if err != nil || id == 0 {
		return 0, cli.Usagef("id %q: must be a number that %s shows", args[1], list)
	}
	return id, nil
}

// withRedrives fetches the redrives that the arguments QUEUE [ID] select, keeps only those of the given group unless
// its name is empty, and runs f with them.
func withRedrives(ctx context.Context, a *cli.App, args []string, group string,
	f func(context.Context, *client.Client, []*tierqv1.Redrive) error) error {
	id, err := taskID(args, group, advice.Command("tierq dead status %s", args[0]))
	if err != nil {
		return err
	}
	return a.WithFailFastClient(ctx, func(ctx context.Context, c *client.Client) error {
		all, err := c.ListRedrives(ctx, args[0], id)
		if err != nil {
			return err
		}
		return f(ctx, c, slices.DeleteFunc(all, func(r *tierqv1.Redrive) bool {
			return group != "" && r.GetGroup() != group
		}))
	})
}

func isActive(r *tierqv1.Redrive) bool {
	return r.GetState() < tierqv1.RedriveState_REDRIVE_STATE_COMPLETED
}

func redriveTable(all ...*tierqv1.Redrive) *cli.Table {
	t := cli.NewTable("ID", "GROUP", "STATE", "REDRIVEN", "SKIPPED", "TOTAL", "STARTED", "REASON", "PROBLEM")
	for _, r := range all {
		var total any
		if r.Total != nil {
			total = r.GetTotal()
		}
		problem := ""
		if r.GetProblem() != nil {
			problem = cli.ErrorLine(r.GetProblem().Err())
		}
		t.AddRow(r.GetId(), r.GetGroup(), strings.ToLower(strings.TrimPrefix(r.GetState().String(), "REDRIVE_STATE_")),
			r.GetRedriven(), r.GetSkipped(), total, cli.Timestamp(r.GetStartedUnixMs()),
			r.GetLetters().GetReasonPrefix(), problem)
	}
	return t
}

// outcomeOf returns an error if the redrive has failed or was cancelled, and otherwise nil.
func outcomeOf(r *tierqv1.Redrive) error {
	switch r.GetState() {
	case tierqv1.RedriveState_REDRIVE_STATE_FAILED:
		return r.GetProblem().Err()
	case tierqv1.RedriveState_REDRIVE_STATE_CANCELLED:
		return cli.CheckFailedf("redrive %d was stopped before it finished", r.GetId())
	}
	return nil
}

// followRedrive shows the progress of a redrive until it ends, and returns its last known state. It gives up if the
// redrive reports a problem and makes no progress for --timeout.
func followRedrive(ctx context.Context, a *cli.App, c *client.Client, name string,
	r *tierqv1.Redrive) (*tierqv1.Redrive, error) {
	if !isActive(r) {
		return r, nil
	}
	var shown atomic.Pointer[tierqv1.Redrive]
	shown.Store(r)
	stop := cli.StartProgress(a.Err, false, func() (int64, int64, string) { return progressOfRedrive(shown.Load()) })
	err := awaitRedrive(ctx, c, name, &shown, a.TimeoutOr(10*time.Second))
	stop()
	if r = shown.Load(); err == nil || code.Is(err, code.UnknownQueue) && r.GetProblem() == nil {
		return r, err
	}
	goesOn := fmt.Sprintf("redrive %d continues in the fleet: follow it with %s, or stop it with %s", r.GetId(),
		advice.Command("tierq dead status %s %d --follow", name, r.GetId()),
		advice.Command("tierq dead cancel %s %d", name, r.GetId()))
	if !cli.IsCancelled(ctx) {
		a.Note(goesOn)
	}
	return r, cli.OnCancel(err, "%s", goesOn)
}

func awaitRedrive(ctx context.Context, c *client.Client, name string, shown *atomic.Pointer[tierqv1.Redrive],
	timeout time.Duration) error {
	lastHealthy := time.Now()
	for pause := firstRedrivePoll; isActive(shown.Load()); pause = min(2*pause, lastRedrivePoll) {
		select {
		case <-ctx.Done():
			return cli.Cancelled("the wait has ended")
		case <-time.After(pause):
		}
		list, err := c.ListRedrives(ctx, name, shown.Load().GetId())
		if err != nil || len(list) == 0 {
			return err
		}
		r := list[0]
		if was := shown.Swap(r); r.GetProblem() == nil || r.GetRedriven() > was.GetRedriven() ||
			r.GetState() != tierqv1.RedriveState_REDRIVE_STATE_RUNNING {
			lastHealthy = time.Now()
		} else if time.Since(lastHealthy) > timeout {
			return r.GetProblem().Err()
		}
	}
	return nil
}

func progressOfRedrive(r *tierqv1.Redrive) (done, total int64, text string) {
	if text = "counting the dead letters"; r.Total != nil {
		text = fmt.Sprintf("%d of %d redriven", r.GetRedriven(), r.GetTotal())
	}
	if r.GetProblem() != nil {
		text += ", waiting: " + r.GetProblem().GetName()
	}
	return int64(r.GetRedriven() + r.GetSkipped()), int64(r.GetTotal()), text
}
