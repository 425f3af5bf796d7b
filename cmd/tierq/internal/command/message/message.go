package message

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/cmd/tierq/internal/bulk"
	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func messageCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("message", "retry, remove, dead-letter, recover or move selected messages of a group",
		bulkCommand(a, tierqv1.Act_ACT_RETRY, "retry", "retry messages now, without waiting for their backoff",
			"This does not count as an attempt. A selected dead letter is redriven.\n"+
				"A hold on the key or the group stays, and is reported."),
		bulkCommand(a, tierqv1.Act_ACT_REMOVE, "remove", "remove messages from one group permanently",
			"Other groups keep the messages."),
		bulkCommand(a, tierqv1.Act_ACT_BURY, "bury", "move messages to the group's dead letters",
			"A redrive brings them back."),
		cancelJobCommand(a), recoverCommand(a), moveCommand(a), moveStatus(a), moveCancel(a))
}

func recoverCommand(a *cli.App) *cobra.Command {
	c := bulkCommand(a, tierqv1.Act_ACT_RECOVER, "recover",
		"deliver stored messages that the group's earlier filter has skipped", "")
	c.Long = "Deliver stored messages that the group's earlier filter has skipped, if its filter matches them now.\n" +
		"The messages get new addresses, and keep their order. A message that matched no group's filter also\n" +
		"goes to other groups whose filters match it now. The command is safe to repeat.\n\n" +
		"Select messages with --all, with filter flags, or by address, each as ADDRESS or PARTITION:ADDRESS."
	c.Flag("all").Usage = "select all skipped messages that the group's filter now matches"
	for _, name := range []string{"take-held", "state", "reason", "consumer"} {
		c.Flag(name).Hidden = true
	}
	return c
}

func bulkCommand(a *cli.App, action tierqv1.Act, verb, short, more string) *cobra.Command {
	req := &tierqv1.ActOnMessagesRequest{Act: action}
	var which queryFlags
	var in cli.PartitionFlag
	var all bool
	c := &cobra.Command{
		Use:   verb + " QUEUE [ADDRESS...]",
		Short: short,
		Long: strings.ToUpper(short[:1]) + short[1:] + ". " + more + " The command is safe to repeat.\n\nSelect " +
			"messages with --all, with the filter flags of `tierq browse`, or by address, each as\nADDRESS, " +
			"PARTITION:ADDRESS or a job id in QUEUE. The flags select dead letters only with --state dead.\n\n" +
			"A message that is leased to " +
			"a consumer is skipped and reported, unless you give --take-held.\nThe column LEASED counts the skipped " +
			"messages; a pipe and --json call that column HELD.",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			req.Queue, req.Partition = args[0], in.Number
			req.Query, err = which.query(cmd)
			switch err = cmp.Or(cli.CheckQueueAndGroup(req.Queue, req.Group), err); {
			case err != nil:
				return err
			case len(args) > 1 && (all || req.Query != nil):
				return cli.Usagef("addresses cannot be combined with --all or with flags that select messages")
			case len(args) == 1 && !all && req.Query == nil:
				return cli.Usagef("name addresses, select messages with flags such as --key, or give --all")
			}
			calls, err := bulkRequests(req, args[1:])
			if err != nil {
				return err
			}
			return runBulk(cmd.Context(), a, calls)
		},
	}
	fs := c.Flags()
	fs.StringVar(&req.Group, "group", "", "consumer group (default: the queue's default group)")
	fs.BoolVar(&all, "all", false, "select all messages of the group, except dead letters")
	fs.BoolVar(&req.DryRun, "dry-run", false, "count the matching messages, and change nothing")
	fs.BoolVar(&req.TakeHeld, "take-held", false,
		"include messages that are leased to consumers; their receipts become invalid")
	if action == tierqv1.Act_ACT_BURY {
		fs.StringVar(&req.Reason, "why", "", "reason to record on the dead letters (default \"buried by an operator\")")
	}
	in.Register(c, "all; an address needs a partition if the queue has several")
	which.add(c)
	return c
}

// bulkRequests returns the requests for a bulk operation. The argument words holds the addresses from the command line.
// Without addresses the result is req alone. Otherwise each request has at most cli.MaxPage addresses, all of one
// partition.
func bulkRequests(req *tierqv1.ActOnMessagesRequest, words []string) (calls []*tierqv1.ActOnMessagesRequest, _ error) {
	if len(words) == 0 {
		req.Query = cmp.Or(req.Query, &tierqv1.MessageQuery{})
		return append(calls, req), nil
	}
	const unnamed = -1
	byPartition := map[int64][]uint64{}
	for _, word := range words {
		partition, address, err := int64(unnamed), uint64(0), error(nil)
		if req.Partition != nil {
			partition = int64(*req.Partition)
		}
		if at := new(cli.Cursor); at.Set(word) == nil && at.DueMs == 0 && (req.Partition == nil ||
			*req.Partition == at.Partition) {
			partition, address = int64(at.Partition), at.Address
		} else if id, bad := tierqv1.ParseJobID(word); bad == nil && id.Queue == req.Queue && id.PublishedUnixMs == 0 &&
			(req.Partition == nil || *req.Partition == id.Partition) {
			partition, address = int64(id.Partition), id.Address
		} else {
			address, err = strconv.ParseUint(word, 10, 64)
		}
		if err != nil || address == 0 {
			return nil, cmp.Or(cli.RefuseJobID("address", word), cli.Usagef(
				"address %.80q: must be a number from 1, or PARTITION:ADDRESS without --partition", word))
		}
		byPartition[partition] = append(byPartition[partition], address)
	}
	for _, p := range slices.Sorted(maps.Keys(byPartition)) {
		named := slices.Compact(slices.Sorted(slices.Values(byPartition[p])))
		for part := range slices.Chunk(named, cli.MaxPage) {
			one := proto.CloneOf(req)
			if len(named) > cli.MaxPage {
				// ToAddress announces that more calls will follow. The host keeps the affected keys blocked until the
				// last call, so that none of the remaining messages is delivered in between.
				one.ToAddress = named[len(named)-1]
			}
			if one.Addresses = part; p != unnamed {
				one.Partition = new(uint32(p))
			}
			calls = append(calls, one)
		}
	}
	return calls, nil
}

// runBulk sends the requests of a bulk operation, prints the totals, and reports the messages that were skipped because
// they are leased.
func runBulk(ctx context.Context, a *cli.App, calls []*tierqv1.ActOnMessagesRequest) error {
	first := calls[0]
	sum, err := bulk.Run(ctx, a, calls)
	if err != nil && sum.Matched == 0 {
		return err
	}
	if err == nil {
		defer noteMovedAfterBulk(ctx, a, calls, sum.Matched)
	}
	if err == nil && sum.Matched == 0 && first.Act == tierqv1.Act_ACT_RECOVER {
		defer a.Note("nothing to recover: correct the group's filter first. A skipped message can be recovered once, " +
			"and only while it is stored; a work queue deletes it when the groups that it matched have finished it")
	}
	t := cli.NewTable("MATCHED", "CHANGED", "HELD")
	t.Terminal = &cli.TerminalView{Headers: map[string]string{"HELD": "LEASED"}}
	if first.DryRun {
		t.Columns[1] = "WOULD_CHANGE"
	}
	t.AddRow(sum.Matched, sum.Changed, sum.Held)
	if len(sum.Holds) > 0 {
		t.AddJSONField("on_hold", true)
		defer bulk.NoteHolds(a, first, sum.Holds)
	}
	left := reportLeased(t, sum)
	if printErr := a.PrintOne(t); err != nil {
		a.Note("the command did not finish: repeat it")
		return errors.Join(printErr, err)
	} else if printErr != nil || left == nil {
		return printErr
	}
	if first.DryRun || first.Act == tierqv1.Act_ACT_RETRY {
		// Skipped messages are no failure here: a dry run changes nothing, and a leased message needs no retry because
		// it is already being processed.
		a.Note(left.Error())
		return nil
	}
	return left
}

// maxLeasedListed is the maximum number of skipped, leased messages that the note on stderr names individually.
const maxLeasedListed = 5

// reportLeased adds the leased messages that a bulk operation has skipped to the JSON of t, and returns an error that
// names them. It returns nil if none were skipped.
func reportLeased(t *cli.Table, sum *tierqv1.ActOnMessagesResponse) error {
	if sum.Held == 0 {
		return nil
	}
	type leased struct {
		Partition uint32 `json:"partition"`
		Address   uint64 `json:"address"`
		Consumer  string `json:"consumer"`
	}
	var list []leased
	var names []string
	for i, m := range sum.HeldMessages {
		if list = append(list, leased{m.Partition, m.Address, m.Consumer}); i < maxLeasedListed {
			holder := "a consumer without a name"
			if m.Consumer != "" {
				holder = strconv.Quote(m.Consumer)
			}
			names = append(names, fmt.Sprintf("%d:%d is leased to %s", m.Partition, m.Address, holder))
		}
	}
	if t.AddJSONField("held_messages", list); sum.Held > maxLeasedListed {
		names = append(names, fmt.Sprintf("and %d more are leased", sum.Held-maxLeasedListed))
	}
	return cli.CheckFailed(strings.Join(names, ", ") + ": --take-held includes leased messages")
}
