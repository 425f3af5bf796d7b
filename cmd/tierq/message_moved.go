package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// A search, an act and an explanation see one queue. The notes here point to the letters that have left it.

func asksForDead(q *tierqv1.MessageQuery) bool {
	return slices.Contains(q.GetStates(), tierqv1.MessageState_MESSAGE_STATE_DEAD)
}

// briefly runs the calls of a note, whose failure leaves the command's result as it is.
func (a *app) briefly(ctx context.Context, note func(context.Context, *client.Client)) {
	ctx, cancel := context.WithTimeout(ctx, movedNoteTimeout)
	defer cancel()
	_ = a.failingFast(ctx, func(ctx context.Context, c *client.Client) error {
		note(ctx, c)
		return nil
	})
}

func (a *app) noteUnsearched(ctx context.Context, req *tierqv1.FindMessagesRequest) {
	if !asksForDead(req.Query) {
		return
	}
	a.briefly(ctx, func(ctx context.Context, c *client.Client) {
		a.noteMoved(ctx, c, &deadFilter{}, &tierqv1.ListMovedLettersRequest{Queue: req.Queue, Group: req.Group,
			Letters: &tierqv1.LetterSelection{Partition: req.Partition, ReasonPrefix: req.Query.ReasonPrefix}})
	})
}

// noteUnreached follows an act that has matched so many messages.
func (a *app) noteUnreached(ctx context.Context, calls []*tierqv1.ActOnMessagesRequest, matched uint64) {
	named := 0
	for _, req := range calls {
		named += len(req.Addresses)
	}
	takesLetters := calls[0].Act == tierqv1.Act_ACT_RETRY || calls[0].Act == tierqv1.Act_ACT_REMOVE
	if !takesLetters || !asksForDead(calls[0].Query) && matched >= uint64(named) {
		return
	}
	a.briefly(ctx, func(ctx context.Context, c *client.Client) {
		for _, req := range calls {
			a.noteUnreachedBy(ctx, c, req)
		}
	})
}

// noteUnreachedBy advises a command that takes no more letters than the act has asked for. If the commands for dead
// letters lack one of its conditions, that is the list.
func (a *app) noteUnreachedBy(ctx context.Context, c *client.Client, req *tierqv1.ActOnMessagesRequest) {
	q := cmp.Or(req.Query, &tierqv1.MessageQuery{})
	list := &tierqv1.ListMovedLettersRequest{Queue: req.Queue, Group: req.Group, Count: true,
		Letters: &tierqv1.LetterSelection{
			Partition: req.Partition, Addresses: req.Addresses, ReasonPrefix: q.ReasonPrefix}}
	if proto.Equal(q, &tierqv1.MessageQuery{States: q.States, ReasonPrefix: q.ReasonPrefix}) {
		res, err := c.ListMovedLetters(ctx, list)
		if res.GetMatched() > 0 {
			a.complain(fmt.Sprintf("this leaves out the dead letters that have moved to the dead-letter queue %s: %s",
				res.DeadLetterQueue, movedAdvice(req)))
		}
		if err == nil && (res.Matched > 0 || res.NextAddress == 0) {
			return
		}
	}
	a.noteMoved(ctx, c, &deadFilter{}, list)
}

func movedAdvice(req *tierqv1.ActOnMessagesRequest) string {
	var which advice.Flags
	for _, address := range req.Addresses {
		which = append(which, fmt.Sprint(address))
	}
	if reason := req.Query.GetReasonPrefix(); reason != "" {
		which = advice.Flags{"--reason", reason}
	} else if which == nil {
		which = advice.Flags{"--all"}
	}
	if req.Partition != nil {
		which = append(which, "--partition", fmt.Sprint(*req.Partition))
	}
	if req.DryRun {
		which = append(which, "--dry-run")
	}
	group := cmp.Or(req.Group, queue.DefaultGroup)
	if req.Act == tierqv1.Act_ACT_RETRY {
		return "use " + advice.Command("tierq dead redrive %s --group %s %s", req.Queue, group, which)
	}
	return "use " + advice.Command("tierq dead purge %s --group %s --moved %s", req.Queue, group, which)
}

// explainMoved returns the text for a finished message that lies in the dead-letter queue, and otherwise "".
func explainMoved(ctx context.Context, c *client.Client, req *tierqv1.ExplainGroupRequest, verdict string) string {
	if verdict != "finished" || req.Address == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, movedNoteTimeout)
	defer cancel()
	retry := &tierqv1.ActOnMessagesRequest{Act: tierqv1.Act_ACT_RETRY,
		Queue: req.Queue, Group: req.Group, Partition: req.Partition, Addresses: []uint64{req.Address}}
	res, _ := c.ListMovedLetters(ctx, &tierqv1.ListMovedLettersRequest{Queue: req.Queue, Group: req.Group, Count: true,
		Letters: &tierqv1.LetterSelection{Partition: req.Partition, Addresses: retry.Addresses}})
	if res.GetMatched() == 0 {
		return "" // The host's text names the possibility.
	}
	return fmt.Sprintf("the message was moved to the dead-letter queue %s: to bring it back, %s",
		res.DeadLetterQueue, movedAdvice(retry))
}
