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
		Short: "search and view messages without consuming them",
		Long: "List stored messages in order of address (offset), including delayed, leased and dead ones. The\n" +
			"command consumes nothing. The table shows the first 64 bytes of each body; --json prints the whole\n" +
			"body and the headers. The column TRACE_ID appears if a message has a traceparent header, and\n" +
			"PRIORITY if a message has a priority.\n\n" +
			"A message is listed if it meets all conditions. If you name a group, or use --state, --reason or\n" +
			"--consumer, each row also shows the message's state in the group.",
		Args: queueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return usagef("--limit %d: must be at least 1", limit)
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
	c.Flags().Uint64Var(&from, "from", 0, "start at this address (offset)")
	c.Flags().Uint32Var(&limit, "limit", 100, "maximum number of messages to list")
	c.Flags().StringVar(&group, "group", "", "show each message's state in this group")
	c.Flags().BoolVar(&unmatched, "unmatched", false, "only messages that matched no group's filter")
	which.add(c)
	at.add(c)
	in.add(c, "all partitions in turn")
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
		Short: "check whether a publish was stored, by producer and sequence number",
		Long: "Check whether a publish was stored. PRODUCER is the producer's id, and SEQ is the sequence number of\n" +
			"the publish. OUTCOME is one of:\n\n" +
			"    stored            the message was stored at ADDRESS\n" +
			"    not-stored        the message was not stored, and can still be published\n" +
			"    forgotten         SEQ is too old: the partition no longer has a record of it\n" +
			"    unknown-producer  the producer never published here, or has been forgotten\n\n" +
			"In a script, take PRODUCER from the field producer_string of `tierq browse --json`, because jq and\n" +
			"JavaScript round large numbers.",
		Args: queueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			producer, err := strconv.ParseUint(args[1], 10, 64)
			if err != nil || producer == 0 {
				return usagef("producer %q: must be the producer's number, as %s shows it",
					args[1], advice.Command("tierq browse %s", args[0]))
			}
			seq, err := strconv.ParseUint(args[2], 10, 63)
			if err != nil || seq == 0 {
				return usagef("seq %q: must be a number from 1", args[2])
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
