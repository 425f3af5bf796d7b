package message

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// The functions in this file explain why a redrive has left dead letters alone. They only print notes, so the exit code
// stays the same.

// maxOwnersListed is the maximum number of other groups whose dead letters the notes name.
const maxOwnersListed = 5

// cancelledAtNotes returns an error if the user has cancelled the command while it looked for its notes.
func cancelledAtNotes(ctx context.Context) error {
	if !cli.IsCancelled(ctx) {
		return nil
	}
	return cli.OnCancel(cli.Cancelled("the notes are missing"), "the counts are complete, but not explained")
}

// noteOtherOwners follows a redrive that has found nothing. It says whose dead letters the dead-letter queue has, since
// the group may be the successor of one of those groups.
func (r *redriveRun) noteOtherOwners(ctx context.Context, c *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, cli.NoteTimeout)
	defer cancel()
	dead, group := r.deadLetterQueue(ctx, c, r.queue, r.group), cmp.Or(r.group, queue.DefaultGroup)
	if dead == "" {
		return
	}
	counts, complete := countByOwner(ctx, c, dead)
	delete(counts, catalog.FormerOwner{Queue: cmp.Or(r.formerQueue, r.queue), Group: cmp.Or(r.formerGroup, group)})
	owners := slices.SortedFunc(maps.Keys(counts), func(a, b catalog.FormerOwner) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Group, b.Group))
	})
	for _, o := range owners[:min(len(owners), maxOwnersListed)] {
		n := fmt.Sprint(counts[o])
		if !complete {
			n = "at least " + n
		}
		// The suggested command must never affect more messages than the user has asked for.
		how := "repeat the command with " + advice.Flags{"--former-queue", o.Queue, "--former-group", o.Group}.String()
		if r.all && r.reason == "" && r.older == 0 && r.limit == 0 && r.in.Number == nil && r.rate == 0 {
			how = "run " + formerRedriveAdvice(r.queue, group, dead, o)
		}
		r.app.Note(fmt.Sprintf("the dead-letter queue %s has %s dead letters of group %s of queue %s: if group %s has "+
			"replaced that group, %s", dead, n, o.Group, o.Queue, group, how))
	}
	if more := len(owners) - maxOwnersListed; more > 0 {
		r.app.Note(fmt.Sprintf("the dead-letter queue %s also has dead letters of %d more groups", dead, more))
	}
}

// formerRedriveAdvice returns the command that gives a group the dead letters of its predecessor.
func formerRedriveAdvice(name, group, dead string, former catalog.FormerOwner) string {
	return advice.Command(
		"tierq dead redrive %s --group %s --all --dead-letter-queue %s --former-queue %s --former-group %s",
		name, group, dead, former.Queue, former.Group)
}

// countByOwner counts the messages of a dead-letter queue by the queue and group in which they have died, until ctx
// ends. Any producer can write those headers, so values that are no names are left out.
func countByOwner(ctx context.Context, c *client.Client, dead string) (_ map[catalog.FormerOwner]int, complete bool) {
	counts := map[catalog.FormerOwner]int{}
	req := &tierqv1.BrowseRequest{Queue: dead, Limit: cli.MaxPage, MaxBodyBytes: new(uint32)}
	for more := true; more; more = req.FromAddress != 0 {
		res, err := c.Browse(ctx, req)
		if err != nil {
			return counts, false
		}
		for _, m := range res.GetMessages() {
			var o catalog.FormerOwner
			for _, h := range m.GetHeaders() {
				switch h.GetName() {
				case outbox.HeaderQueue:
					o.Queue = string(h.GetValue())
				case outbox.HeaderGroup:
					o.Group = string(h.GetValue())
				}
			}
			if queue.ValidName(o.Queue) && (o.Group == queue.DefaultGroup || queue.ValidName(o.Group)) {
				counts[o]++
			}
		}
		req.FromPartition, req.FromAddress = res.GetNextPartition(), res.GetNextAddress()
	}
	return counts, true
}

// noteParked follows a redrive that has skipped dead letters. It says so if the group has parked ones, which are the
// likely cause.
func noteParked(ctx context.Context, a *cli.App, c *client.Client, name, group string) {
	ctx, cancel := context.WithTimeout(ctx, cli.NoteTimeout)
	defer cancel()
	groups, _ := c.ListGroups(ctx, name)
	for _, g := range groups {
		if p := g.GetParked(); p != nil && g.GetName() == cmp.Or(group, queue.DefaultGroup) {
			a.Note(fmt.Sprintf("%d dead letters are parked, because the dead-letter queue %s refuses them with %s, "+
				"and a redrive skips those that are on their way there: follow the advice of %s, and redrive again",
				g.GetExports(), p.GetDeadLetterQueue(), p.GetName(), advice.Command("tierq doctor %s", name)))
		}
	}
}
