package message

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// queryFlags holds the flags with which `tierq browse` and the subcommands of `tierq message` select messages.
type queryFlags struct {
	key, text, since, until, reason, consumer string
	headers, clauses, states                  []string
}

const stateWords = "ready, in-flight, retrying, delayed, blocked, dead or finished"

func (f *queryFlags) add(c *cobra.Command) {
	fs := c.Flags()
	fs.StringVar(&f.key, "key", "", "only messages with this key")
	fs.StringArrayVar(&f.headers, "header", nil, "only messages with this header, as name=value; may be repeated")
	fs.StringArrayVar(&f.clauses, "filter", nil, "only messages that match this group filter; may be repeated")
	fs.StringVar(&f.text, "text", "", "only messages whose body contains this text")
	fs.StringVar(&f.since, "since", "",
		"only messages published since this time, such as 2030-01-02T15:04:05Z, or 2h for two hours ago")
	fs.StringVar(&f.until, "until", "", "only messages published before this time, written like --since")
	fs.StringSliceVar(&f.states, "state", nil, "only messages in one of these states in the group: "+stateWords)
	fs.StringVar(&f.reason, "reason", "", "only messages whose last failure reason in the group begins with this text")
	fs.StringVar(&f.consumer, "consumer", "", "only messages that are leased to this consumer")
}

// query builds a message query from the flags, or returns nil if no condition was given. A flag with an empty value is
// refused, because an unset variable in a script would otherwise select more messages than intended.
func (f *queryFlags) query(c *cobra.Command) (*tierqv1.MessageQuery, error) {
	for _, name := range [...]string{"key", "text", "since", "until", "state", "reason", "consumer"} {
		if flag := c.Flags().Lookup(name); flag.Changed && (flag.Value.String() == "" || name == "state" &&
			len(f.states) == 0) {
			return nil, cli.EmptyFlagError(name)
		}
	}
	q := &tierqv1.MessageQuery{Key: []byte(f.key), Text: f.text, ReasonPrefix: f.reason, Consumer: f.consumer}
	headers, badHeader := parseHeaders(f.headers)
	for _, h := range headers {
		q.Headers = append(q.Headers, &tierqv1.Header{Name: h.Name, Value: h.Value})
	}
	for _, word := range f.states {
		state := tierqv1.MessageState_value["MESSAGE_STATE_"+strings.ToUpper(strings.ReplaceAll(word, "-", "_"))]
		if state == 0 {
			return nil, cli.Usagef("--state %.80q: must be %s", word, stateWords)
		}
		q.States = append(q.States, tierqv1.MessageState(state))
	}
	var badFilter, badSince, badUntil error
	q.Filter, badFilter = cli.ParseFilter(f.clauses)
	q.SinceUnixMs, badSince = cli.ParsePast("since", f.since)
	q.UntilUnixMs, badUntil = cli.ParsePast("until", f.until)
	if err := cmp.Or(badHeader, badFilter, badSince, badUntil); err != nil || proto.Size(q) == 0 {
		return nil, err
	}
	if _, err := proto.Marshal(q); err != nil {
		return nil, cli.Usagef("--text, --reason, --consumer and the name of --header take only UTF-8")
	}
	return q, nil
}

// find implements `tierq browse` with conditions or a group. If the search fails part way, find prints the messages
// found so far, and the cursor with which to continue.
func find(ctx context.Context, a *cli.App, req *tierqv1.FindMessagesRequest, limit uint32) error {
	var found []*tierqv1.FoundMessage
	var searched uint64
	var next cli.Cursor
	req.MaxBodyBytes = view.MaxBodyBytes(a)
	err := a.RunSteps(ctx, func(ctx context.Context, c *client.Client) (bool, float64, string, error) {
		req.Limit = min(limit-uint32(len(found)), cli.MaxPage)
		res, err := c.FindMessages(ctx, req)
		if err != nil {
			return false, 0, "", err
		}
		found, searched = append(found, res.Messages...), searched+res.Searched
		next = cli.Cursor{Partition: res.NextPartition, Address: res.NextAddress}
		req.FromPartition, req.FromAddress = next.Partition, next.Address
		more := next.Address != 0 && uint32(len(found)) < limit
		return more, res.Progress, fmt.Sprintf("%d searched, %d found", searched, len(found)), nil
	})
	if err == nil {
		defer noteMovedAfterSearch(ctx, a, req)
	}
	t := foundTable(a, req.Queue, found, req.Group != "" || req.Query.IsAboutGroup())
	switch {
	case next.Address == 0 && err != nil:
		return err
	case next.Address == 0:
		return a.Print(t)
	}
	t.AddJSONField("next_cursor", next.String())
	if err != nil {
		return errors.Join(err, a.PrintTruncated(t, "the search did not finish: continue with --cursor %s", &next))
	}
	return a.PrintTruncated(t,
		"the search stopped after row %d: continue with --cursor %s, or raise --limit", len(found), &next)
}

func foundTable(a *cli.App, queue string, found []*tierqv1.FoundMessage, inGroup bool) *cli.Table {
	messages := make([]*tierqv1.BrowsedMessage, len(found))
	for i, m := range found {
		messages[i] = m.Message
	}
	t := view.MessageTable(a, queue, messages)
	if inGroup {
		t.Columns = append(t.Columns, "STATE", "ATTEMPTS", "REASON", "NOT_BEFORE", "CONSUMER")
		for i, m := range found {
			t.Rows[i] = append(t.Rows[i], m.State.Word(), m.Attempts, m.Reason, cli.Timestamp(m.NotBeforeUnixMs),
				m.Consumer)
		}
	}
	return t
}
