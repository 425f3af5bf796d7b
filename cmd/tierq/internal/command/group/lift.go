package group

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/bulk"
	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func groupLift(a *cli.App) *cobra.Command {
	req := &tierqv1.LiftHoldsRequest{}
	var key, encodedKey string
	var retry bool
	c := &cobra.Command{
		Use:   "lift QUEUE GROUP",
		Short: "end the hold on a key or on the whole group early",
		Long: "End the hold on a key or on the whole group early, in all partitions. The command is safe to repeat.\n" +
			"\nThe message whose release set the hold keeps its own delay, and with key order it blocks its key.\n" +
			"--retry ends that delay too.\n\n" +
			"--refill also fills the key's token bucket, so that the group's --rate-per-key lets the key's next\n" +
			"messages through at once. The column REFILLED says whether the bucket lacked tokens.",
		Args: cli.GroupArgs,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			req.Queue, req.Group, req.Key = args[0], args[1], []byte(key)
			if encodedKey != "" {
				req.Key, err = base64.StdEncoding.DecodeString(encodedKey)
			}
			switch {
			case err != nil:
				return cli.Usagef("--key-base64 %.40q: must be standard base64, as in key_base64 of --json", encodedKey)
			case key != "" && encodedKey != "", req.WholeGroup && req.All,
				(len(req.Key) > 0) == (req.WholeGroup || req.All):
				return cli.Usagef("give exactly one of --key, --key-base64, --whole-group and --all")
			case req.Refill && len(req.Key) == 0:
				return cli.Usagef("--refill applies to one key: give --key or --key-base64")
			case len(req.Key) > queue.MaxKeyBytes:
				return cli.Usagef("--key: %d bytes, at most %d are allowed", len(req.Key), queue.MaxKeyBytes)
			}
			return lift(cmd.Context(), a, req, retry)
		},
	}
	fs := c.Flags()
	fs.StringVar(&key, "key", "", "lift the hold on this key, which has at most 255 bytes")
	fs.StringVar(&encodedKey, "key-base64", "", "like --key, for a key that is not plain text")
	fs.BoolVar(&req.WholeGroup, "whole-group", false, "lift the hold on the whole group, and leave the holds on keys")
	fs.BoolVar(&req.All, "all", false, "lift all holds")
	fs.BoolVar(&req.Refill, "refill", false, "also refill the key's tokens of the group's --rate-per-key")
	fs.BoolVar(&retry, "retry", false,
		"also end the delay or backoff of all retrying messages of the key, or without a key of the group")
	return c
}

// lift ends the selected holds. Messages may then still be waiting for their own delay or backoff. If the argument
// retry is true, lift makes them ready at once, and otherwise it tells the user how many are waiting.
func lift(ctx context.Context, a *cli.App, req *tierqv1.LiftHoldsRequest, retry bool) error {
	t := cli.NewTable("LIFTED", "RETRIED")
	var lifted uint64
	var refilled bool
	err := a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		res, err := c.LiftHolds(ctx, req)
		if lifted, refilled = res.GetKeys(), res.GetRefilled(); res.GetWholeGroup() {
			lifted++
		}
		return err
	})
	if err != nil {
		return err
	}
	action := &tierqv1.ActOnMessagesRequest{Queue: req.Queue, Group: req.Group, Act: tierqv1.Act_ACT_RETRY,
		DryRun: !retry, Query: &tierqv1.MessageQuery{
			Key: req.Key, States: []tierqv1.MessageState{tierqv1.MessageState_MESSAGE_STATE_RETRYING}}}
	sum, err := bulk.Run(ctx, a, []*tierqv1.ActOnMessagesRequest{action})
	retried, waiting := sum.Changed, uint64(0)
	if !retry {
		retried, waiting = 0, sum.Changed
	}
	t.AddRow(lifted, retried)
	if req.Refill {
		t.Columns, t.Rows[0] = append(t.Columns, "REFILLED"), append(t.Rows[0], refilled)
	}
	printErr := a.PrintOne(t)
	bulk.NoteHolds(a, action, sum.Holds)
	if err != nil {
		a.Note("the holds are lifted, but messages may still wait for their own delays: repeat the command")
	} else if waiting > 0 {
		a.Note(fmt.Sprintf("messages that still wait for their own delay or backoff: %d. With key order they "+
			"block their keys: repeat the command with --retry to deliver them now", waiting))
	}
	return errors.Join(printErr, err)
}
