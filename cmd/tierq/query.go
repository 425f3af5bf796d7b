package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/notation"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// queryFlags are the conditions by which browse and the acts choose messages.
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

// query returns nil without a condition. An empty value is refused: an unset variable of a script would widen the
// query.
func (f *queryFlags) query(c *cobra.Command) (*tierqv1.MessageQuery, error) {
	for _, name := range [...]string{"key", "text", "since", "until", "state", "reason", "consumer"} {
		if flag := c.Flags().Lookup(name); flag.Changed && (flag.Value.String() == "" || name == "state" &&
			len(f.states) == 0) {
			return nil, emptyFlag(name)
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
			return nil, usagef("--state %.80q: must be %s", word, stateWords)
		}
		q.States = append(q.States, tierqv1.MessageState(state))
	}
	var badFilter, badSince, badUntil error
	q.Filter, badFilter = parseFilter(f.clauses)
	q.SinceUnixMs, badSince = parsePast("since", f.since)
	q.UntilUnixMs, badUntil = parsePast("until", f.until)
	if err := cmp.Or(badHeader, badFilter, badSince, badUntil); err != nil || proto.Size(q) == 0 {
		return nil, err
	}
	if _, err := proto.Marshal(q); err != nil {
		return nil, usagef("--text, --reason, --consumer and the name of --header take only UTF-8")
	}
	return q, nil
}

// parsePast reads a time, or how long ago that was, as Unix milliseconds; 0 for the empty text.
func parsePast(flag, text string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	at, err := notation.ParsePast(text, time.Now())
	if err != nil {
		return 0, usagef("--%s %v", flag, err)
	}
	return uint64(max(at.UnixMilli(), 1)), nil
}

// inSteps calls step until it says that nothing is left, each time with the time of a call of its own. From the second
// step on, a terminal shows the progress.
func (a *app) inSteps(ctx context.Context,
	step func(context.Context, *client.Client) (more bool, progress float64, text string, err error)) error {
	var mu sync.Mutex
	var shown struct {
		done int64
		text string
	}
	const whole = 1000
	return a.failingFast(ctx, func(ctx context.Context, c *client.Client) error {
		for first := true; ; first = false {
			more, progress, text, err := step(ctx, c)
			if err != nil {
				return err
			}
			mu.Lock()
			shown.done, shown.text = int64(progress*whole), text
			if mu.Unlock(); !more {
				return nil
			}
			if first {
				defer startProgress(a.err, false, func() (int64, int64, string) {
					mu.Lock()
					defer mu.Unlock()
					return shown.done, whole, shown.text
				})()
			}
		}
	})
}

// find is browse with a query or a group. A search that fails on its way prints what it has, and where to go on.
func (a *app) find(ctx context.Context, req *tierqv1.FindMessagesRequest, limit uint32) error {
	var found []*tierqv1.FoundMessage
	var searched uint64
	var next cursor
	req.MaxBodyBytes = a.browsedBodyBytes()
	err := a.inSteps(ctx, func(ctx context.Context, c *client.Client) (bool, float64, string, error) {
		req.Limit = min(limit-uint32(len(found)), maxPage)
		res, err := c.FindMessages(ctx, req)
		if err != nil {
			return false, 0, "", err
		}
		found, searched = append(found, res.Messages...), searched+res.Searched
		next = cursor{partition: res.NextPartition, address: res.NextAddress}
		req.FromPartition, req.FromAddress = next.partition, next.address
		more := next.address != 0 && uint32(len(found)) < limit
		return more, res.Progress, fmt.Sprintf("%d searched, %d found", searched, len(found)), nil
	})
	if err == nil {
		defer a.noteUnsearched(ctx, req)
	}
	t := a.foundTable(found, req.Group != "" || req.Query.IsAboutGroup())
	switch {
	case next.address == 0 && err != nil:
		return err
	case next.address == 0:
		return a.print(t)
	}
	t.also("next_cursor", next.String())
	if err != nil {
		return errors.Join(err, a.printPart(t, "the search did not finish: continue with --cursor %s", &next))
	}
	return a.printPart(t,
		"the search stopped after row %d: continue with --cursor %s, or raise --limit", len(found), &next)
}

func (a *app) foundTable(found []*tierqv1.FoundMessage, inGroup bool) *table {
	messages := make([]*tierqv1.BrowsedMessage, len(found))
	for i, m := range found {
		messages[i] = m.Message
	}
	t := a.browsedTable(messages)
	if inGroup {
		t.columns = append(t.columns, "STATE", "ATTEMPTS", "REASON", "NOT_BEFORE", "CONSUMER")
		for i, m := range found {
			t.rows[i] = append(t.rows[i], m.State.Word(), m.Attempts, m.Reason, stamp(m.NotBeforeUnixMs), m.Consumer)
		}
	}
	return t
}
