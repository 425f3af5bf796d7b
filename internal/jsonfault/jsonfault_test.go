package jsonfault

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var faults = map[string]string{
	`{"a":1,}`:                  "line 1, column 8: a comma stands before",
	"{\r\n \"a\": [1,\r\n ]}":   "line 3, column 2: a comma stands before",
	`{'a':1}`:                   "line 1, column 2: a name in double quotes",
	`{"a":'b'}`:                 "line 1, column 6: a value is expected, and a string needs double quotes",
	`{"a":1`:                    "line 1, column 7: the text ends too early",
	"":                          "line 1, column 1: the text ends too early",
	`{"äöü":1 "b":2}`:           "line 1, column 10: a comma or the closing bracket",
	`[1 2]`:                     "line 1, column 4: a comma or the closing bracket",
	`{"a" 1}`:                   "line 1, column 6: a colon",
	"{\"a\":\"b\n}":             "line 1, column 8: a string lacks its closing quote",
	`{"a":"C:\dir"}`:            "line 1, column 10: a backslash",
	`"\u12x4"`:                  "line 1, column 6: a backslash",
	"{\n  // why\n}":            "line 2, column 3: JSON has no comments",
	"\uFEFF{}":                  "line 1, column 1: JSON has no byte order mark",
	`{}}`:                       "line 1, column 3: more text follows",
	`[1.]`:                      "line 1, column 4: the number is not valid",
	strings.Repeat("[", 20_000): "line 1, column 10001: the values are nested too deep",
}

func TestFindNamesLineColumnAndCause(t *testing.T) {
	for text, want := range faults {
		assert.Contains(t, Find([]byte(text)), want, "%.40q", text)
	}
	for _, text := range []string{`{"a":1}`, `[1]`, `"a"`, " null\n"} {
		assert.Empty(t, Find([]byte(text)), text)
	}
}

func FuzzFind(f *testing.F) {
	for text := range faults {
		f.Add([]byte(text))
	}
	f.Add([]byte("{\x1b[2J\xff"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if found := Find(text); json.Valid(text) {
			require.Empty(t, found)
		} else {
			require.Regexp(t, `^line [1-9]\d*, column [1-9]\d*: [A-Za-z ,]+$`, found)
		}
	})
}
