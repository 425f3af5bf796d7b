package message

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/cmd/tierq/internal/bulk"
	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// A search or a bulk operation sees only one queue, and so misses the dead letters that were moved to a dead-letter
// queue. The functions in this file print notes that point the user to those messages.

func asksForDead(q *tierqv1.MessageQuery) bool {
	return slices.Contains(q.GetStates(), tierqv1.MessageState_MESSAGE_STATE_DEAD)
}

// withNoteClient runs the given function, which prints a note, with a client and the time limit cli.NoteTimeout. It
// ignores all errors, because a note must not change the command's result.
func withNoteClient(ctx context.Context, a *cli.App, note func(context.Context, *client.Client)) {
	ctx, cancel := context.WithTimeout(ctx, cli.NoteTimeout)
	defer cancel()
	_ = a.WithFailFastClient(ctx, func(ctx context.Context, c *client.Client) error {
		note(ctx, c)
		return nil
	})
}

func noteMovedAfterSearch(ctx context.Context, a *cli.App, req *tierqv1.FindMessagesRequest) {
	if !asksForDead(req.Query) {
		return
	}
	withNoteClient(ctx, a, func(ctx context.Context, c *client.Client) {
		noteMoved(ctx, a, c, &deadFilter{}, &tierqv1.ListMovedLettersRequest{Queue: req.Queue, Group: req.Group,
			Letters: &tierqv1.LetterSelection{Partition: req.Partition, ReasonPrefix: req.Query.ReasonPrefix}})
	})
}

// noteMovedAfterBulk prints a note if a retry or a removal may have missed moved dead letters. That is possible if the
// operation selected the state dead, or matched fewer messages than the user listed. The argument matched is the number
// of messages that it matched.
func noteMovedAfterBulk(ctx context.Context, a *cli.App, calls []*tierqv1.ActOnMessagesRequest, matched uint64) {
	named := 0
	for _, req := range calls {
		named += len(req.Addresses)
	}
	affectsDead := calls[0].Act == tierqv1.Act_ACT_RETRY || calls[0].Act == tierqv1.Act_ACT_REMOVE
	if !affectsDead || !asksForDead(calls[0].Query) && matched >= uint64(named) {
		return
	}
	withNoteClient(ctx, a, func(ctx context.Context, c *client.Client) {
		for _, req := range calls {
			noteMovedForRequest(ctx, a, c, req)
		}
	})
}

// noteMovedForRequest prints a note about the moved dead letters that req has missed. The suggested command must never
// affect more messages than req asked for. So the note suggests `dead redrive` or `dead purge` only if those commands
// can express all conditions of req, and otherwise suggests `dead list`.
func noteMovedForRequest(ctx context.Context, a *cli.App, c *client.Client, req *tierqv1.ActOnMessagesRequest) {
	q := cmp.Or(req.Query, &tierqv1.MessageQuery{})
	list := &tierqv1.ListMovedLettersRequest{Queue: req.Queue, Group: req.Group, Count: true,
		Letters: &tierqv1.LetterSelection{
			Partition: req.Partition, Addresses: req.Addresses, ReasonPrefix: q.ReasonPrefix}}
	if proto.Equal(q, &tierqv1.MessageQuery{States: q.States, ReasonPrefix: q.ReasonPrefix}) {
		res, err := c.ListMovedLetters(ctx, list)
		if res.GetMatched() > 0 {
			a.Note(fmt.Sprintf("this leaves out the dead letters that have moved to the dead-letter queue %s: %s",
				res.DeadLetterQueue, bulk.DeadLetterAdvice(req)))
		}
		if err == nil && (res.Matched > 0 || res.NextAddress == 0) {
			return
		}
	}
	noteMoved(ctx, a, c, &deadFilter{}, list)
}
