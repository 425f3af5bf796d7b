package main

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// browseBodyBytes is how much of a body a line for people shows.
const browseBodyBytes = 64

func browseCommand(a *app) *cobra.Command {
	var from uint64
	var limit uint32
	var at cursor
	var in partitionFlag
	var which queryFlags
	var group string
	var unmatched bool
	c := &cobra.Command{
		Use:   "browse QUEUE [GROUP]",
		Short: "find and look at messages without taking them",
		Long: "Show stored messages in address order: delayed, leased and dead ones too, and nothing changes. For people a body is cut to\n" +
			"64 bytes; --json prints it whole, with the headers. TRACE_ID is shown if a message has the header\n" +
			"traceparent, and PRIORITY if a message has one.\n\n" +
			"A message is shown if it meets all conditions. With --group, or a condition about a group, each row\n" +
			"has the message's state in that group.",
		Args: queueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return usagef("--limit %d: it is at least 1", limit)
			}
			if err := at.check(in, false); err != nil {
				return err
			}
			query, err := which.query(cmd)
			if err = cmp.Or(checkNames(args[0], group), err); err != nil {
				return err
			}
			if query != nil || group != "" || unmatched {
				return a.find(cmd.Context(), &tierqv1.FindMessagesRequest{
					Queue: args[0], Partition: in.given, Group: group, Query: query, Unmatched: unmatched,
					FromPartition: at.partition, FromAddress: cmp.Or(at.address, from),
				}, limit)
			}
			req := &tierqv1.BrowseRequest{
				Queue: args[0], Partition: in.given, FromPartition: at.partition, FromAddress: cmp.Or(at.address, from),
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return a.browse(ctx, c, req, limit)
			})
		},
	}
	c.Flags().Uint64Var(&from, "from", 0, "from this address on")
	c.Flags().Uint32Var(&limit, "limit", 100, "most messages")
	c.Flags().StringVar(&group, "group", "", "show each message's state in this group")
	c.Flags().BoolVar(&unmatched, "unmatched", false, "only messages that no group's filter has matched")
	which.add(c)
	at.add(c)
	in.add(c, "all, one after the other")
	return c
}

func (a *app) browse(ctx context.Context, c *client.Client, req *tierqv1.BrowseRequest, limit uint32) error {
	t, next, err := a.browseTable(ctx, c, req, limit)
	switch {
	case err != nil:
		return err
	case next != nil:
		return a.printCut(t, cursor{partition: next.Partition, address: next.Address})
	}
	return a.print(t)
}

// browseTable also returns the first message that the limit has left out.
func (a *app) browseTable(ctx context.Context, c *client.Client, req *tierqv1.BrowseRequest,
	limit uint32) (*table, *tierqv1.BrowsedMessage, error) {
	req.MaxBodyBytes = a.browsedBodyBytes()
	rows, next, err := readPages(limit, func(n uint32) ([]*tierqv1.BrowsedMessage, bool, error) {
		req.Limit = n
		res, err := c.Browse(ctx, req)
		req.FromPartition, req.FromAddress = res.GetNextPartition(), res.GetNextAddress()
		return res.GetMessages(), req.FromAddress != 0, err
	})
	return a.browsedTable(rows), next, err
}

// browsedBodyBytes is nil for whole bodies.
func (a *app) browsedBodyBytes() *uint32 {
	if a.json {
		return nil
	}
	return new(uint32(browseBodyBytes))
}

func (a *app) browsedTable(rows []*tierqv1.BrowsedMessage) *table {
	t := newTable("ADDRESS", "PUBLISHED", "DUE", "EXPIRES", "KEY", "BYTES", "PRODUCER", "SEQ", "BODY")
	if a.json {
		t.columns = append(t.columns, "BODY_BASE64")
	}
	t.columns = append(t.columns, "PARTITION")
	for _, m := range rows {
		t.rows = append(t.rows, append(browseRow(m, a.json), m.Partition))
		alsoBinaryKey(t, m.Key)
		alsoHeaders(t, m.Headers)
	}
	addTraceIDs(t, rows)
	addIfUsed(t, "PRIORITY", rows, (*tierqv1.BrowsedMessage).GetPriority)
	addIfUsed(t, "UNMATCHED", rows, (*tierqv1.BrowsedMessage).GetUnmatched)
	return t
}

var traceparent = regexp.MustCompile(`^[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}(?:-|$)`)

// addTraceIDs adds the column TRACE_ID, unless no message has a trace.
func addTraceIDs(t *table, messages []*tierqv1.BrowsedMessage) {
	addIfUsed(t, "TRACE_ID", messages, func(m *tierqv1.BrowsedMessage) string { return traceID(m.Headers) })
}

// addIfUsed adds a column to a table with a row for each item, unless all its cells would be zero.
func addIfUsed[Item any, Cell comparable](t *table, column string, items []Item, cell func(Item) Cell) {
	var zero Cell
	if !slices.ContainsFunc(items, func(item Item) bool { return cell(item) != zero }) {
		return
	}
	t.columns = append(t.columns, column)
	for i, item := range items {
		t.rows[i] = append(t.rows[i], cell(item))
	}
}

// traceID returns the trace's id in the first header traceparent, or "".
func traceID(headers []*tierqv1.Header) string {
	if at := slices.IndexFunc(headers, func(h *tierqv1.Header) bool { return h.Name == "traceparent" }); at >= 0 {
		if m := traceparent.FindSubmatch(headers[at].Value); m != nil {
			return string(m[1])
		}
	}
	return ""
}

// alsoBinaryKey adds a key that the text of the column KEY cannot hold.
func alsoBinaryKey(t *table, key []byte) {
	if !utf8.Valid(key) {
		t.also("key_base64", key)
	}
}

func alsoHeaders(t *table, headers []*tierqv1.Header) {
	var list []jsonHeader
	for _, h := range headers {
		list = append(list, newJSONHeader(h.Name, h.Value))
	}
	if list != nil {
		t.also("headers", list)
	}
}

func browseRow(m *tierqv1.BrowsedMessage, whole bool) []any {
	row := []any{m.Address, stamp(m.PublishedUnixMs), stamp(m.VisibleUnixMs), stamp(m.ExpiresUnixMs), string(m.Key),
		m.BodyBytes, wideID(m.ProducerId), wideID(m.Seq)}
	if !whole {
		return append(row, strings.ToValidUTF8(string(m.Body), "?"))
	}
	return append(row, bodyCells(m.Body)...)
}

// bodyCells returns the columns BODY and BODY_BASE64, of which one is null.
func bodyCells(body []byte) []any {
	text, raw := jsonBody(body)
	if raw == nil {
		return []any{text, json.RawMessage("null")}
	}
	return []any{text, raw}
}

func lookupCommand(a *app) *cobra.Command {
	var in partitionFlag
	c := &cobra.Command{
		Use:   "lookup QUEUE PRODUCER SEQ",
		Short: "tell whether and where a producer's seq was stored",
		Long: "Tell what became of a publish: stored (and its address), not-stored (it can still be published), forgotten (it lies below\n" +
			"what the producer has declared answered), or unknown-producer.\n\n" +
			"A script takes PRODUCER from producer_string of `tierq browse --json`: " +
			"jq and JavaScript round the number.",
		Args: queueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			producer, err := strconv.ParseUint(args[1], 10, 64)
			if err != nil || producer == 0 {
				return usagef("producer %q: it is the producer's number, as %s shows it",
					args[1], advice.Command("tierq browse %s", args[0]))
			}
			seq, err := strconv.ParseUint(args[2], 10, 63)
			if err != nil || seq == 0 {
				return usagef("seq %q: it is a number from 1", args[2])
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.LookupPublish(ctx, args[0], producer, seq, in.list()...)
				if err != nil {
					return err
				}
				t := newTable("OUTCOME", "ADDRESS", "EXISTS", "PRODUCER_EPOCH", "LOW", "LAST_SEQ")
				t.add(res.Outcome, res.Address, res.Exists,
					wideID(res.ProducerEpoch), wideID(res.Low), wideID(res.LastSeq))
				return a.printOne(t)
			})
		},
	}
	in.add(c, onlyPartition)
	return c
}
