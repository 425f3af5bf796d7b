package message

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// givenName is the value of a flag that names a queue. It distinguishes an empty value from a missing flag, for which
// n.given is nil.
type givenName struct{ given *string }

// String implements pflag.Value.
func (n *givenName) String() string { return *cmp.Or(n.given, new("")) }

// Set implements pflag.Value.
func (n *givenName) Set(name string) error {
	if n.given = &name; name == "" {
		return nil
	}
	return cli.CheckName("queue", name)
}

// Type implements pflag.Value.
func (n *givenName) Type() string { return "string" }

func (f *deadFilter) selection(in cli.PartitionFlag, addresses []uint64) *tierqv1.LetterSelection {
	return &tierqv1.LetterSelection{
		Partition: in.Number, Addresses: addresses, ReasonPrefix: f.reason, OlderThanMs: f.ms(),
		DeadLetterQueue: f.dead.given, FormerQueue: f.formerQueue, FormerGroup: f.formerGroup,
	}
}

// deadLetterQueue returns the queue in which to look for a group's moved dead letters: the value of
// --dead-letter-queue, or else the group's configured queue. It returns "" if the group has none, or if the lookup
// fails.
func (f *deadFilter) deadLetterQueue(ctx context.Context, c *client.Client, name, group string) string {
	if f.dead.given != nil {
		return *f.dead.given
	}
	groups, _ := c.ListGroups(ctx, name)
	for _, g := range groups {
		if g.GetName() == cmp.Or(group, queue.DefaultGroup) {
			return g.GetConfig().GetDeadLetterQueue()
		}
	}
	return ""
}

// listMoved prints the group's dead letters that were moved to the dead-letter queue.
func listMoved(ctx context.Context, a *cli.App, c *client.Client, req *tierqv1.ListMovedLettersRequest) error {
	var rows []*tierqv1.DeadLetter
	for limit, more := req.Limit, true; more && uint32(len(rows)) < limit; more = req.FromAddress != 0 {
		req.Limit = min(limit-uint32(len(rows)), cli.MaxPage)
		res, err := c.ListMovedLetters(ctx, req)
		if err != nil {
			return err
		}
		rows = append(rows, res.GetDeadLetters()...)
		req.FromPartition, req.FromAddress = res.GetNextPartition(), res.GetNextAddress()
	}
	t := deadTable(a, cmp.Or(req.Letters.GetFormerQueue(), req.Queue), rows)
	if req.FromAddress != 0 {
		return a.PrintPage(t, cli.Cursor{Partition: req.FromPartition, Address: req.FromAddress})
	}
	return a.Print(t)
}

// noteMoved tells the user on stderr if the dead-letter queue holds more of the group's dead letters, which the
// preceding output has left out.
func noteMoved(ctx context.Context, a *cli.App, c *client.Client, f *deadFilter, req *tierqv1.ListMovedLettersRequest) {
	ctx, cancel := context.WithTimeout(ctx, cli.NoteTimeout)
	defer cancel()
	dead := f.deadLetterQueue(ctx, c, req.Queue, req.Group)
	if dead == "" {
		return
	}
	req.Count, req.FromPartition, req.FromAddress = true, 0, 0
	res, err := c.ListMovedLetters(ctx, req)
	some := fmt.Sprintf("%d more of the group's dead letters are", res.GetMatched())
	switch {
	case cli.IsCancelled(ctx), err == nil && res.GetMatched() == 0 && res.GetNextAddress() == 0:
		return
	case code.Is(err, code.NotPermitted):
		a.Note("the messages in the dead-letter queue " + dead + " are left out: reading them requires the role " +
			"consume on that queue")
		return
	case res.GetMatched() == 0:
		some = "more of the group's dead letters may be"
	case res.GetNextAddress() != 0:
		some = "at least " + some
	case res.GetMatched() == 1:
		some = "1 more of the group's dead letters is"
	}
	a.Note(fmt.Sprintf("%s in the dead-letter queue %s: %s shows them, and a redrive includes them", some, dead,
		advice.Command("tierq dead list %s --group %s --moved", req.Queue, cmp.Or(req.Group, queue.DefaultGroup))))
}

// countMoved counts the selected dead letters in the dead-letter queue. It stops counting at limit, unless limit is 0.
func (f *deadSelection) countMoved(ctx context.Context, c *client.Client, name string, addresses []uint64,
	limit uint64) (n uint64, err error) {
	req := &tierqv1.ListMovedLettersRequest{
		Queue: name, Group: f.group, Letters: f.selection(f.in, addresses), Count: true,
	}
	for more := true; more && (limit == 0 || n < limit); more = req.FromAddress != 0 {
		var res *tierqv1.ListMovedLettersResponse
		res, err = c.ListMovedLetters(ctx, req)
		n, req.FromPartition, req.FromAddress = n+res.GetMatched(), res.GetNextPartition(), res.GetNextAddress()
	}
	return min(n, cmp.Or(limit, n)), err
}

// purgeMoved deletes the selected dead letters from the dead-letter queue, or only counts them with --dry-run. The
// returned count is valid even after an error.
func (f *deadSelection) purgeMoved(ctx context.Context, c *client.Client, name string,
	addresses []uint64) (n uint64, err error) {
	if f.dryRun {
		return f.countMoved(ctx, c, name, addresses, f.limit)
	}
	req := &tierqv1.PurgeMovedLettersRequest{Queue: name, Group: f.group, Letters: f.selection(f.in, addresses)}
	for more := true; more && (f.limit == 0 || n < f.limit); more = req.FromAddress != 0 {
		var res *tierqv1.PurgeMovedLettersResponse
		req.Limit = f.limit - min(f.limit, n)
		res, err = c.PurgeMovedLetters(ctx, req)
		n, req.FromPartition, req.FromAddress = n+res.GetPurged(), res.GetNextPartition(), res.GetNextAddress()
	}
	return n, err
}
