package message

import (
	"context"
	"errors"
	"fmt"
	"slices"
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

func moveStatus(a *cli.App) *cobra.Command {
	var group string
	var follow bool
	c := &cobra.Command{
		Use:   "move-status QUEUE [ID]",
		Short: "show the running and recent moves out of a queue",
		Args:  cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withMoves(cmd.Context(), a, args, group,
				func(ctx context.Context, c *client.Client, all []*tierqv1.MessageMove) (err error) {
					for i, m := range all {
						if follow && err == nil && (isMoving(m) || len(args) > 1) {
							all[i], err = followMove(ctx, a, c, args[0], m)
						}
					}
					return errors.Join(a.Print(moveTable(all...)), err)
				})
		},
	}
	c.Flags().StringVar(&group, "group", "", "only the moves out of this group")
	c.Flags().BoolVar(&follow, "follow", false, "wait until the moves have ended, and fail unless all have completed")
	return c
}

func moveCancel(a *cli.App) *cobra.Command {
	var group string
	c := &cobra.Command{
		Use:   "move-cancel QUEUE [ID]",
		Short: "stop one move, or all running moves out of a queue; messages that have moved stay in the target",
		Args:  cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withMoves(cmd.Context(), a, args, group,
				func(ctx context.Context, c *client.Client, all []*tierqv1.MessageMove) (err error) {
					all = slices.DeleteFunc(all, func(m *tierqv1.MessageMove) bool {
						return !isMoving(m) && len(args) == 1
					})
					for i, m := range all {
						if all[i], err = c.CancelMessageMove(ctx, args[0], m.GetId()); err != nil {
							return err
						}
					}
					for i := 0; i < len(all) && err == nil; i++ {
						if all[i], err = followMove(ctx, a, c, args[0], all[i]); !isMoving(all[i]) {
							err = nil // Every end will do.
						}
					}
					return errors.Join(a.Print(moveTable(all...)), err)
				})
		},
	}
	c.Flags().StringVar(&group, "group", "", "only the moves out of this group")
	return c
}

// withMoves fetches the moves that the arguments QUEUE [ID] select, keeps only those of the given group unless its name
// is empty, and runs f with them.
func withMoves(ctx context.Context, a *cli.App, args []string, group string,
	f func(context.Context, *client.Client, []*tierqv1.MessageMove) error) error {
	id, err := taskID(args, group, advice.Command("tierq message move-status %s", args[0]))
	if err != nil {
		return err
	}
	return a.WithFailFastClient(ctx, func(ctx context.Context, c *client.Client) error {
		all, err := c.ListMessageMoves(ctx, args[0], id)
		if err != nil {
			return err
		}
		return f(ctx, c, slices.DeleteFunc(all, func(m *tierqv1.MessageMove) bool {
			return group != "" && m.GetSpec().GetGroup() != group
		}))
	})
}

func isMoving(m *tierqv1.MessageMove) bool {
	return m.GetState() < tierqv1.MessageMoveState_MESSAGE_MOVE_STATE_COMPLETED
}

func moveTable(all ...*tierqv1.MessageMove) *cli.Table {
	t := cli.NewTable("ID", "GROUP", "TO_QUEUE", "TO_GROUP", "STATE", "MOVED", "TOTAL", "STARTED", "PROBLEM")
	for _, m := range all {
		var total any
		if m.Total != nil {
			total = m.GetTotal()
		}
		problem := ""
		if m.GetProblem() != nil {
			problem = cli.ErrorLine(m.GetProblem().Err())
		}
		t.AddRow(m.GetId(), m.GetSpec().GetGroup(), m.GetSpec().GetToQueue(), m.GetSpec().GetToGroup(),
			strings.ToLower(strings.TrimPrefix(m.GetState().String(), "MESSAGE_MOVE_STATE_")), m.GetMoved(), total,
			cli.Timestamp(m.GetStartedUnixMs()), problem)
	}
	return t
}

// followMove shows the progress of a move until it ends, and returns its last known state. The error is nil only if the
// move has completed. It gives up if the move reports a problem and makes no progress for --timeout.
func followMove(ctx context.Context, a *cli.App, c *client.Client, name string,
	m *tierqv1.MessageMove) (*tierqv1.MessageMove, error) {
	var shown atomic.Pointer[tierqv1.MessageMove]
	shown.Store(m)
	stop := cli.StartProgress(a.Err, false, func() (int64, int64, string) { return progressOfMove(shown.Load()) })
	lastHealthy := time.Now()
	last, err := c.AwaitMessageMove(ctx, name, m.GetId(), func(now *tierqv1.MessageMove) error {
		if was := shown.Swap(now); now.GetProblem() == nil || now.GetMoved() > was.GetMoved() {
			lastHealthy = time.Now()
		} else if time.Since(lastHealthy) > a.TimeoutOr(10*time.Second) {
			return now.GetProblem().Err()
		}
		return nil
	})
	if stop(); last != nil {
		m = last
	}
	switch {
	case m.GetState() == tierqv1.MessageMoveState_MESSAGE_MOVE_STATE_CANCELLED:
		return m, cli.CheckFailedf("move %d was stopped before it finished", m.GetId())
	case !isMoving(m) || code.Is(err, code.UnknownQueue):
		return m, err
	}
	goesOn := fmt.Sprintf("move %d continues in the fleet: follow it with %s, or stop it with %s", m.GetId(),
		advice.Command("tierq message move-status %s %d --follow", name, m.GetId()),
		advice.Command("tierq message move-cancel %s %d", name, m.GetId()))
	if cli.IsCancelled(ctx) {
		return m, cli.OnCancel(cli.Cancelled("the wait has ended"), "%s", goesOn)
	}
	a.Note(goesOn)
	return m, err
}

func progressOfMove(m *tierqv1.MessageMove) (done, total int64, text string) {
	if text = "counting the messages"; m.Total != nil {
		text = fmt.Sprintf("%d of %d moved", m.GetMoved(), m.GetTotal())
	}
	if m.GetProblem() != nil {
		text += ", waiting: " + m.GetProblem().GetName()
	}
	return int64(m.GetMoved()), int64(m.GetTotal()), text
}
