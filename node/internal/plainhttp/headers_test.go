package plainhttp

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const parent = "00-11111111111111111111111111111111-2222222222222222-01"

// headersOf returns a publish's headers as name=value, or the text of its refusal.
func headersOf(rawQuery string, request http.Header) (out []string, refusal string) {
	q := parseQuery(rawQuery, routes["messages"].parameters)
	for _, h := range withTrace(q.headers(), request) {
		out = append(out, h.Name+"="+string(h.Value))
	}
	if q.refusal != nil {
		return nil, q.refusal.Text
	}
	return out, ""
}

// numbered repeats a format with the numbers up to n.
func numbered(format string, n int) (out string) {
	for i := range n {
		out += fmt.Sprintf(format, i)
	}
	return out
}

func TestHeaderParameters(t *testing.T) {
	require.Equal(t, queue.MaxHeaders, maxHeaders)
	got, _ := headersOf("header.kind=mail&key=k&header.Big.Name=a%20%ff&header.empty=&header.NAME=x", nil)
	assert.Equal(t, []string{"Big.Name=a \xff", "NAME=x", "kind=mail"}, got)

	const unknown = `unknown parameter "header": this call takes key, delay, ttl, dedup_id, due, priority, header.NAME`
	for rawQuery, want := range map[string]string{
		"header.=x":             "the name is missing",
		"header=x":              unknown,
		"header.a=1&header.a=2": "header.a: given 2 times",
		"header.%ff=1":          "not UTF-8",
		"header." + strings.Repeat("n", 256) + "=1": "more than 255 bytes",
		numbered("header.%d=x&", 65):                "65 headers: give at most 64",
	} {
		_, refusal := headersOf(rawQuery, nil)
		assert.Contains(t, refusal, want)
	}
	q := parseQuery("header.kind=x", routes["receive"].parameters)
	assert.Contains(t, q.refusal.Text, "unknown parameter")
}

func TestTraceContextIsCopied(t *testing.T) {
	both := http.Header{"Traceparent": {parent}, "Tracestate": {"a=b c", " t@v=1,"}}
	for rawQuery, want := range map[string][]string{
		"":                        {"traceparent=" + parent, "tracestate=a=b c, t@v=1,"},
		"header.traceparent=mine": {"traceparent=mine"},
		"header.tracestate=mine":  {"tracestate=mine", "traceparent=" + parent},
	} {
		got, _ := headersOf(rawQuery, both)
		assert.Equal(t, want, got, rawQuery)
	}
	for given, last := range map[int]string{63: "traceparent=" + parent, 64: "9=x"} {
		got, _ := headersOf(numbered("header.%d=x&", given), both)
		require.Len(t, got, 64)
		assert.Equal(t, last, got[63])
	}
	assert.True(t, isTraceparent("01"+parent[2:]+"-more"))
}

func TestInvalidTraceContextIsLeftOut(t *testing.T) {
	for _, parents := range [][]string{
		nil, {""}, {parent, parent}, {parent + "-more"}, {parent[:54]}, {"ff" + parent[2:]},
		{strings.ReplaceAll(parent, "11", "00")}, {strings.ReplaceAll(parent, "2", "0")},
		{strings.ReplaceAll(parent, "2", "A")}, {"01" + parent[2:] + strings.Repeat("-", 201)},
	} {
		got, refusal := headersOf("", http.Header{"Traceparent": parents, "Tracestate": {"a=b"}})
		assert.Empty(t, got, parents)
		assert.Empty(t, refusal)
	}
	for _, state := range []string{
		"", ",", "a", "a=", "A=b", "a=b=c", "a=b,a=c", "a=\xff", numbered("k%d=v,", 33),
		numbered("k%d="+strings.Repeat("v", 256)+",", 4),
	} {
		got, _ := headersOf("", http.Header{"Traceparent": {parent}, "Tracestate": {state}})
		assert.Equal(t, []string{"traceparent=" + parent}, got, state)
	}
}

// FuzzHeaders requires a refusal, or headers that tierq.v1 takes.
func FuzzHeaders(f *testing.F) {
	f.Add("header.kind=mail", parent, "a=b")
	f.Add("header.%ff=1&header.=", "01"+parent[2:]+"-x", ",,")
	f.Fuzz(func(t *testing.T, rawQuery, parent, state string) {
		q := parseQuery(rawQuery, routes["messages"].parameters)
		headers := withTrace(q.headers(), http.Header{"Traceparent": {parent}, "Tracestate": {state}})
		if q.refusal != nil {
			return
		}
		require.LessOrEqual(t, len(headers), maxHeaders)
		seen := map[string]bool{"": true}
		for _, h := range headers {
			require.False(t, seen[h.Name], h.Name)
			seen[h.Name] = true
		}
		_, err := proto.Marshal(&tierqv1.OutMessage{Headers: headers})
		require.NoError(t, err)
	})
}
