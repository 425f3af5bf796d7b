package plainhttp

import (
	"maps"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue/code"
)

// maxTextBytes bounds a parameter that is text, as tierq.v1 bounds its strings.
const maxTextBytes = 255

// query reads the parameters of a request, and keeps the first refusal. An empty parameter counts as absent.
type query struct {
	values  url.Values
	refusal *code.Error
}

func parseQuery(raw string, known []string) (q query) {
	var err error
	if q.values, err = url.ParseQuery(raw); err != nil {
		q.refuse("the query cannot be read: percent-encode its values, with %%25 for %% and %%3B for a semicolon")
	}
	for _, name := range slices.Sorted(maps.Keys(q.values)) {
		listedAs := name
		if _, isHeader := headerName(name); isHeader {
			listedAs = headerParameter
		}
		switch {
		case !slices.Contains(known, listedAs):
			q.refuse("unknown parameter %.64q: this call takes %s", name, strings.Join(known, ", "))
		case len(q.values[name]) > 1 && name == "receipt":
			q.refuse("receipt: given %d times: send several as the body %s", len(q.values[name]), receiptsForm)
		case len(q.values[name]) > 1:
			q.refuse("%.64s: given %d times: give it once", strings.ToValidUTF8(name, "?"), len(q.values[name]))
		}
	}
	return q
}

func (q *query) refuse(format string, args ...any) {
	if q.refusal == nil {
		q.refusal = code.New(code.InvalidArgument, format, args...)
	}
}

func (q *query) bytes(name string) []byte { return []byte(q.values.Get(name)) }

func (q *query) text(name string) string {
	text := q.values.Get(name)
	q.checkText(name, text)
	return text
}

func (q *query) checkText(name, text string) {
	switch {
	case len(text) > maxTextBytes:
		q.refuse("%s: more than %d bytes: shorten it", name, maxTextBytes)
	case !utf8.ValidString(text):
		q.refuse("%s: not UTF-8: send text", name)
	}
}

// count returns a number above 0, and 0 if the parameter is absent.
func (q *query) count(name string) uint32 {
	text := q.values.Get(name)
	n, err := strconv.ParseUint(text, 10, 32)
	if text != "" && (err != nil || n == 0) {
		q.refuse("%s: write a whole number from 1 on, such as 10", name)
	}
	return uint32(n)
}

// number returns a number of so many bits, and 0 if the parameter is absent.
func (q *query) number(name string, bits int) uint64 {
	text := q.values.Get(name)
	n, err := strconv.ParseUint(text, 10, bits)
	if text != "" && err != nil {
		q.refuse("%s: write a whole number from 0 to %d", name, uint64(math.MaxUint64)>>(64-bits))
	}
	return n
}

// partition returns nil if the parameter is absent.
func (q *query) partition() *uint32 {
	if q.values.Get("partition") == "" {
		return nil
	}
	return new(uint32(q.number("partition", 32)))
}

// flag returns false if the parameter is absent.
func (q *query) flag(name string) bool {
	text := q.values.Get(name)
	on, err := strconv.ParseBool(text)
	if text != "" && err != nil {
		q.refuse("%s: write true or false", name)
	}
	return on
}

func (q *query) priority() uint32 {
	text := q.values.Get("priority")
	n, err := strconv.ParseUint(text, 10, 32)
	if text != "" && (err != nil || n > 9) {
		q.refuse("priority: write a number from 0 to 9; 9 goes first")
	}
	return uint32(n)
}

// millis returns a duration in milliseconds, and nil if the parameter is absent.
func (q *query) millis(name string) *uint64 {
	text := q.values.Get(name)
	if text == "" {
		return nil
	}
	ms, ok := parseMillis(text)
	if !ok {
		q.refuse("%s: write a duration with its unit, such as 500ms, 30s, 5m, 1h30m or 7d", name)
	}
	return &ms
}

// shortMillis is millis for a field of 32 bits.
func (q *query) shortMillis(name string) *uint32 {
	ms := q.millis(name)
	if ms == nil {
		return nil
	}
	if *ms > math.MaxUint32 {
		q.refuse("%s: far too long: use seconds, such as 20s", name)
	}
	return new(uint32(*ms))
}

// lostPlus matches the offset of a time whose + was not encoded, and so has arrived as a blank.
var lostPlus = regexp.MustCompile(`(:\d\d(?:[.,]\d+)?) +(\d\d(?::?\d\d)?)$`)

// unixMillis returns a time in milliseconds since 1970, rounded up and at least 1, and 0 if the parameter is absent.
func (q *query) unixMillis(name string) uint64 {
	text := q.values.Get(name)
	if text == "" {
		return 0
	}
	at, err := notation.ParseTime(lostPlus.ReplaceAllString(text, "$1+$2"))
	if err != nil {
		q.refuse("%s: %v", name, err)
	}
	return uint64(max(at.Add(time.Millisecond-1).UnixMilli(), 1))
}

func orZero(ms *uint64) uint64 {
	if ms == nil {
		return 0
	}
	return *ms
}
