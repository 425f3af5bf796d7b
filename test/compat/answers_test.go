package compat

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// varying are the fields whose values differ from run to run. Only their presence is compared.
var varying = []string{
	"receipt", "first_delivered", "home", "home_api", "epoch", "leader", "index", "data_copies", "in_flight",
}

// ask runs a line of a script, and returns the rows of the answer.
func (p program) ask(t *testing.T, command string) []any {
	t.Helper()
	rows := decode(t, p.run(t, strings.Fields(command)...))
	for _, row := range rows {
		for name := range row.(map[string]any) {
			if slices.Contains(varying, name) || name == "due" && strings.HasPrefix(command, "delayed reschedule") {
				row.(map[string]any)[name] = "*"
			}
		}
	}
	return rows
}

// decode returns the objects of a text that holds JSON objects, or lists of them.
func decode(t *testing.T, text string) (rows []any) {
	t.Helper()
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	for decoder.More() {
		var value any
		require.NoError(t, decoder.Decode(&value), text)
		if list, ok := value.([]any); ok {
			rows = append(rows, list...)
		} else {
			rows = append(rows, value)
		}
	}
	return rows
}

// withoutNewFields removes from each row of got the fields that the same row of want lacks, and does the same in
// the lists that a row holds, such as its headers.
func withoutNewFields(got, want []any) []any {
	for i := range min(len(got), len(want)) {
		maps.DeleteFunc(got[i].(map[string]any), func(name string, _ any) bool {
			_, old := want[i].(map[string]any)[name]
			return !old
		})
		for name, value := range got[i].(map[string]any) {
			if inner, isList := value.([]any); isList {
				old, _ := want[i].(map[string]any)[name].([]any)
				withoutNewFields(inner, old)
			}
		}
	}
	return got
}
