package view

import (
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// browseBodyBytes is the number of bytes of a message's body that a text table shows.
const browseBodyBytes = 64

// Browse reads up to limit stored messages without consuming them, and returns them as a table. If more messages
// follow, it also returns the first one beyond the limit, from which the caller can make a cursor.
func Browse(ctx context.Context, a *cli.App, c *client.Client, req *tierqv1.BrowseRequest,
	limit uint32) (*cli.Table, *tierqv1.BrowsedMessage, error) {
	req.MaxBodyBytes = MaxBodyBytes(a)
	rows, next, err := cli.ReadPages(limit, func(n uint32) ([]*tierqv1.BrowsedMessage, bool, error) {
		req.Limit = n
		res, err := c.Browse(ctx, req)
		req.FromPartition, req.FromAddress = res.GetNextPartition(), res.GetNextAddress()
		return res.GetMessages(), req.FromAddress != 0, err
	})
	return MessageTable(a, req.Queue, rows), next, err
}

// MaxBodyBytes returns how much of each body a request for MessageTable should fetch: browseBodyBytes for a text table,
// and nil for the whole body with --json.
func MaxBodyBytes(a *cli.App) *uint32 {
	if a.JSON {
		return nil
	}
	return new(uint32(browseBodyBytes))
}

// MessageTable returns a table with one row for each stored message of a queue. With --json, the rows also have the
// job's id and the headers.
func MessageTable(a *cli.App, queue string, rows []*tierqv1.BrowsedMessage) *cli.Table {
	t := cli.NewTable("ADDRESS", "PUBLISHED", "DUE", "EXPIRES", "KEY", "BYTES", "PRODUCER", "SEQ", "BODY")
	if a.JSON {
		t.Columns = append(t.Columns, "BODY_BASE64")
	}
	t.Columns = append(t.Columns, "PARTITION")
	for _, m := range rows {
		t.Rows = append(t.Rows, append(browseRow(m, a.JSON), m.Partition))
		AddBinaryKey(t, m.Key)
		AddHeaders(t, m.Headers)
		t.AddJSONField("id", cli.JobID(queue, m.Partition, m.Address))
	}
	addTraceIDs(t, rows)
	cli.AddColumnIfUsed(t, "PRIORITY", rows, (*tierqv1.BrowsedMessage).GetPriority)
	cli.AddColumnIfUsed(t, "UNMATCHED", rows, (*tierqv1.BrowsedMessage).GetUnmatched)
	return t
}

var traceparent = regexp.MustCompile(`^[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}(?:-|$)`)

// addTraceIDs appends the column TRACE_ID, if at least one message has a valid traceparent header.
func addTraceIDs(t *cli.Table, messages []*tierqv1.BrowsedMessage) {
	cli.AddColumnIfUsed(t, "TRACE_ID", messages, func(m *tierqv1.BrowsedMessage) string { return traceID(m.Headers) })
}

// traceID returns the trace id from the first W3C traceparent header, or "" if that header is missing or invalid.
func traceID(headers []*tierqv1.Header) string {
	if at := slices.IndexFunc(headers, func(h *tierqv1.Header) bool { return h.Name == "traceparent" }); at >= 0 {
		if m := traceparent.FindSubmatch(headers[at].Value); m != nil {
			return string(m[1])
		}
	}
	return ""
}

// AddBinaryKey adds the JSON field key_base64 to the last row if key is not valid UTF-8, because the column KEY cannot
// represent such a key.
func AddBinaryKey(t *cli.Table, key []byte) {
	if !utf8.Valid(key) {
		t.AddJSONField("key_base64", key)
	}
}

// AddHeaders adds the JSON field headers to the last row, if the message has any headers.
func AddHeaders(t *cli.Table, headers []*tierqv1.Header) {
	var list []jsonHeader
	for _, h := range headers {
		list = append(list, newJSONHeader(h.Name, h.Value))
	}
	if list != nil {
		t.AddJSONField("headers", list)
	}
}

func browseRow(m *tierqv1.BrowsedMessage, whole bool) []any {
	row := []any{m.Address, cli.Timestamp(m.PublishedUnixMs), cli.Timestamp(m.VisibleUnixMs),
		cli.Timestamp(m.ExpiresUnixMs), string(m.Key), m.BodyBytes, cli.WideID(m.ProducerId), cli.WideID(m.Seq)}
	if !whole {
		return append(row, strings.ToValidUTF8(string(m.Body), "?"))
	}
	return append(row, BodyCells(m.Body)...)
}

// BodyCells returns the values for the JSON columns BODY and BODY_BASE64. BODY is set if the body is valid UTF-8, and
// otherwise BODY_BASE64. The other value is null.
func BodyCells(body []byte) []any {
	text, raw := jsonBody(body)
	if raw == nil {
		return []any{text, json.RawMessage("null")}
	}
	return []any{text, raw}
}
