package notation

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// cases are the spellings of one kind of value, which the console's test/parse.test.js reads too. Accepted lists them
// by their value, and Refused by words that the error must have.
type cases struct{ Accepted, Refused map[string][]string }

func readCases(t testing.TB) (table map[string]cases) {
	raw, err := os.ReadFile("testdata/cases.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(raw, &table))
	return table
}

func seed(f *testing.F, kinds ...string) {
	for _, kind := range kinds {
		for _, texts := range readCases(f)[kind].Accepted {
			for _, text := range texts {
				f.Add(text)
			}
		}
	}
}

func written[T any](parse func(string) (T, error), write func(T) string) func(string) (string, error) {
	return func(text string) (string, error) {
		value, err := parse(text)
		return write(value), err
	}
}

func TestCases(t *testing.T) {
	number := func(n uint64) string { return fmt.Sprint(n) }
	moment := func(at time.Time) string { return at.UTC().Format("2006-01-02T15:04:05.000Z") }
	now := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	parsers := map[string]func(string) (string, error){
		"durations": written(ParseDuration, func(d time.Duration) string { return fmt.Sprint(d.Milliseconds()) }),
		"counts":    written(ParseCount, number),
		"sizes":     written(ParseSize, number),
		"perSecond": written(ParsePerSecond, number),
		"times":     written(ParseTime, moment),
		"past":      written(func(text string) (time.Time, error) { return ParsePast(text, now) }, moment),
		"rates": written(ParseRate, func(r Rate) string {
			return fmt.Sprintf("%d/%d:%d", r.Count, r.Period.Milliseconds(), r.Burst)
		}),
	}
	table := readCases(t)
	require.Len(t, table, len(parsers))
	for kind, parse := range parsers {
		for want, texts := range table[kind].Accepted {
			for _, text := range texts {
				if got, err := parse(text); assert.NoError(t, err, kind) {
					assert.Equal(t, want, got, "%s: %q", kind, text)
				}
			}
		}
		for cause, texts := range table[kind].Refused {
			for _, text := range texts {
				_, err := parse(text)
				assert.ErrorContains(t, err, cause, "%s: %q", kind, text)
			}
		}
	}
}

// Each row of the page's tables lists spellings of one value, or spellings that are refused for one cause.
func TestThePageShowsCases(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/notation.md")
	require.NoError(t, err)
	table, span := readCases(t), regexp.MustCompile("`([^`]+)`")
	sections := strings.Split(string(page), "\n## ")[1:]
	require.Len(t, sections, 4)
	for _, section := range sections {
		heading, _, _ := strings.Cut(section, "\n")
		rows := regexp.MustCompile("(?m)^\\| (`.*?) \\| (refused)?").FindAllStringSubmatch(section, -1)
		require.NotEmpty(t, rows, heading)
		for _, row := range rows {
			groups, found := table[strings.ToLower(heading)].Accepted, false
			if row[2] != "" {
				groups = table[strings.ToLower(heading)].Refused
			}
			for _, texts := range groups {
				missing := func(m []string) bool { return !slices.Contains(texts, m[1]) }
				found = found || !slices.ContainsFunc(span.FindAllStringSubmatch(row[1], -1), missing)
			}
			assert.True(t, found, "%s: testdata/cases.json has no list with %s", heading, row[1])
		}
	}
}
