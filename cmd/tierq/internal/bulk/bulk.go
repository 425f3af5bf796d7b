package bulk

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// maxHoldsListed is the maximum number of holds that NoteHolds reports one by one.
const maxHoldsListed = 5

// NoteHolds tells the user on stderr which holds still block the delivery of the messages that req has retried. Each
// note includes the command that lifts the hold.
func NoteHolds(a *cli.App, req *tierqv1.ActOnMessagesRequest, holds []*tierqv1.Hold) {
	group := cmp.Or(req.Group, queue.DefaultGroup)
	for _, h := range holds[:min(len(holds), maxHoldsListed)] {
		what := "the whole group"
		if len(h.Key) > 0 {
			what = "a key" // The advised command shows the key itself, safely quoted.
		}
		lift := advice.Command("tierq group lift %s %s %s", req.Queue, group, advice.Hold(h.Key))
		a.Note(fmt.Sprintf("%s is still on hold until %s, so its messages are not delivered: %s lifts the hold",
			what, cli.Cell(cli.Timestamp(h.UntilUnixMs)), lift))
	}
	if len(holds) > maxHoldsListed {
		a.Note("more keys are on hold: " + advice.Command("tierq group holds %s %s", req.Queue, group) +
			" lists them")
	}
}

// Run sends the requests in order, and repeats each one until the host reports that no messages are left. It returns
// the totals of all responses. After an error it returns the totals so far, together with the error. Run updates the
// position fields of the requests.
func Run(ctx context.Context, a *cli.App,
	calls []*tierqv1.ActOnMessagesRequest) (*tierqv1.ActOnMessagesResponse, error) {
	sum := &tierqv1.ActOnMessagesResponse{}
	err := a.RunSteps(ctx, func(ctx context.Context, c *client.Client) (bool, float64, string, error) {
		req := calls[0]
		res, err := c.ActOnMessages(ctx, req)
		if err != nil {
			return false, 0, "", err
		}
		sum.Matched, sum.Changed, sum.Held = sum.Matched+res.Matched, sum.Changed+res.Changed, sum.Held+res.Held
		sum.HeldMessages = append(sum.HeldMessages, res.HeldMessages...)
		sum.AddHolds(res.Holds...)
		req.FromPartition, req.FromAddress, req.ToAddress = res.NextPartition, res.NextAddress, res.ToAddress
		if res.NextAddress == 0 {
			calls = calls[1:]
		}
		return len(calls) > 0, res.Progress, fmt.Sprintf("%d matched", sum.Matched), nil
	})
	return sum, err
}

// DeadLetterAdvice returns advice for messages that req could not reach because they were moved to the dead-letter
// queue. The advice is the equivalent `tierq dead redrive` command for a retry, and `tierq dead purge --moved` for a
// removal.
func DeadLetterAdvice(req *tierqv1.ActOnMessagesRequest) string {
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
