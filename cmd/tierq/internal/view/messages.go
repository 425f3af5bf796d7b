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

// browseBodyBytes is how much of a body a line for people shows.
const browseBodyBytes = 64

// Browse also returns the first message that the limit has left out.
func Browse(ctx context.Context, a *cli.App, c *client.Client, req *tierqv1.BrowseRequest,
	limit uint32) (*cli.Table, *tierqv1.BrowsedMessage, error) {
	req.MaxBodyBytes = MaxBodyBytes(a)
	rows, next, err := cli.ReadPages(limit, func(n uint32) ([]*tierqv1.BrowsedMessage, bool, error) {
		req.Limit = n
		res, err := c.Browse(ctx, req)
		req.FromPartition, req.FromAddress = res.GetNextPartition(), res.GetNextAddress()
		return res.GetMessages(), req.FromAddress != 0, err
	})
	return MessageTable(a, rows), next, err
}

// MaxBodyBytes is nil for whole bodies.
func MaxBodyBytes(a *cli.App) *uint32 {
	if a.JSON {
		return nil
	}
	return new(uint32(browseBodyBytes))
}

func MessageTable(a *cli.App, rows []*tierqv1.BrowsedMessage) *cli.Table {
	t := cli.NewTable("ADDRESS", "PUBLISHED", "DUE", "EXPIRES", "KEY", "BYTES", "PRODUCER", "SEQ", "BODY")
	if a.JSON {
		t.Columns = append(t.Columns, "BODY_BASE64")
	}
	t.Columns = append(t.Columns, "PARTITION")
	for _, m := range rows {
		t.Rows = append(t.Rows, append(browseRow(m, a.JSON), m.Partition))
		AddBinaryKey(t, m.Key)
		AddHeaders(t, m.Headers)
	}
	addTraceIDs(t, rows)
	cli.AddColumnIfUsed(t, "PRIORITY", rows, (*tierqv1.BrowsedMessage).GetPriority)
	cli.AddColumnIfUsed(t, "UNMATCHED", rows, (*tierqv1.BrowsedMessage).GetUnmatched)
	return t
}

var traceparent = regexp.MustCompile(`^[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}(?:-|$)`)

// addTraceIDs adds the column TRACE_ID, unless no message has a trace.
func addTraceIDs(t *cli.Table, messages []*tierqv1.BrowsedMessage) {
	cli.AddColumnIfUsed(t, "TRACE_ID", messages, func(m *tierqv1.BrowsedMessage) string { return traceID(m.Headers) })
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

// AddBinaryKey adds a key that the text of the column KEY cannot hold.
func AddBinaryKey(t *cli.Table, key []byte) {
	if !utf8.Valid(key) {
		t.AddJSONField("key_base64", key)
	}
}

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

// BodyCells returns the columns BODY and BODY_BASE64, of which one is null.
func BodyCells(body []byte) []any {
	text, raw := jsonBody(body)
	if raw == nil {
		return []any{text, json.RawMessage("null")}
	}
	return []any{text, raw}
}
