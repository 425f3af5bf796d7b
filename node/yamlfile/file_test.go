package yamlfile

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type sample struct {
	Name     string         `yaml:"name"`
	MaxBytes *uint32        `yaml:"max_bytes"`
	Wait     *time.Duration `yaml:"wait"`
	On       bool           `yaml:"on"`
	Tags     []string       `yaml:"tags"`
	Parts    []part         `yaml:"parts"`
}

type part struct {
	ID    int64    `yaml:"id"`
	Notes []string `yaml:"notes"`
}

var format = Format{MaxBytes: 1 << 20, Page: "PAGE", LookupEnv: func(name string) (string, bool) {
	value, ok := map[string]string{"A": "a, b", "BIG": strings.Repeat("x", maxValueBytes)}[name]
	return value, ok
}}

func TestValuesAndTheirPlaces(t *testing.T) {
	var got sample
	f := format.Decode([]byte(`name: $${A} ${A}
max_bytes: 0
wait: ${NONE:-}
tags: [${A}, ${NONE:-[::1]:2}, "${A}", ${NONE:-}]
parts:
  - &first {id: "7", notes: one}
  -
  - {<<: *first, id: 8}
`), &got)
	require.Empty(t, f.Findings)
	require.Equal(t, sample{
		Name: "${A} a, b", MaxBytes: new(uint32), Tags: []string{"a, b", "[::1]:2", "a, b"},
		Parts: []part{{7, []string{"one"}}, {8, []string{"one"}}},
	}, got)
	for key, line := range map[string]int{"wait": 3, "parts[1].id": 8, "parts[1].absent": 8, "parts[9]": 5, "on": 0} {
		require.Equal(t, line, f.Line(key), key)
	}
	written, set := f.Written("tags[0]")
	require.True(t, set)
	require.Equal(t, "${A}", written)
}

func TestInputIsBounded(t *testing.T) {
	merges := "parts:\n  - &m0 {id: 1}\n"
	for i := range 30 {
		merges += fmt.Sprintf("  - &m%d {<<: [*m%d, *m%[2]d, *m%[2]d]}\n", i+1, i)
	}
	for text, want := range map[string]string{
		merges:                         "more than 1000000 keys and values",
		"&self {<<: *self}":            "nested at most 32 deep",
		"name: ${BIG}${BIG}":           "longer than 65536 bytes",
		"name: ${NONE:-${A}}":          "write ${NAME} or ${NAME:-default}",
		"parts: &p [*p]":               "parts[0]: use a mapping",
		strings.Repeat("x: 1\n", 5000): "and 980 more",
	} {
		require.ErrorContains(t, Join(format.Decode([]byte(text), new(sample)).Findings), want)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("name: ${A}\nmax_bytes: 1.5KiB\nwait: 7d\non: 'yes'\ntags: [${B:-b}]\n" +
		"parts: [&a {id: 010}, {<<: *a}]\n---\n"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		for _, found := range format.Decode(raw, new(sample)).Findings {
			require.NotEmpty(t, found.Text)
			require.Less(t, len(found.Text), 2000)
			require.LessOrEqual(t, found.Line, len(raw)+1)
		}
	})
}

func TestKeysOfTheAuthorAreSkipped(t *testing.T) {
	var got sample
	f := format.Decode([]byte(`x-defaults: &defaults {id: 7, x-why: "${NONE}"}
x-tool: [any, {thing: 1}]
parts: [{<<: *defaults, x-owner: ada}]
`), &got)
	require.Empty(t, f.Findings)
	require.Equal(t, sample{Parts: []part{{ID: 7}}}, got)
	require.ErrorContains(t, Join(format.Decode([]byte("x_defaults: 1"), &got).Findings), `unknown key "x_defaults"`)
}
