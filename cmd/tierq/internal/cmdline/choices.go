package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tierq/tierq/cmd/tierq/internal/option"
	"github.com/tierq/tierq/internal/definitions"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// anyCase is the value of a flag that takes one of a few words, or a list of them. It takes the words in any case.
type anyCase struct {
	pflag.Value
	words []string
}

// acceptAnyCase wraps the value of a flag that names a choice.
func acceptAnyCase(f *pflag.Flag) {
	words := FlagWords[f.Name]
	if f.Name == "admin" {
		words = []string{"off"}
	}
	if _, done := f.Value.(anyCase); done || words == nil {
		return
	}
	if f.Value = (anyCase{f.Value, words}); f.DefValue == "[]" {
		f.DefValue = "" // The help leaves an empty default out, but pflag knows "[]" only for its own types.
	}
}

// Set implements pflag.Value. Any other text stays as it is typed, for the command's refusal.
func (v anyCase) Set(text string) error {
	items := strings.Split(text, ",")
	for i, item := range items {
		if lower := strings.ToLower(item); slices.Contains(v.words, lower) {
			items[i] = lower
		}
	}
	return v.Value.Set(strings.Join(items, ","))
}

// FlagWords are the values of the flags that take one of a few words.
var FlagWords = withOptionWords(map[string][]string{
	"hold":   {"key", "group"},
	"missed": definitions.MissedWords,
	"output": {"body", "json"},
	"state":  {"ready", "in-flight", "retrying", "delayed", "blocked", "dead", "finished"},
	"start":  {"earliest", "latest"},
	"role":   {"produce", "consume", "admin", "operator", "backup"},
	"log":    {"debug", "info", "warn", "error"},
})

// withOptionWords adds the values of the options that are choices, by their flags.
func withOptionWords(words map[string][]string) map[string][]string {
	for _, o := range slices.Concat(option.InColumnOrder(&tierqv1.QueueOptions{}),
		option.InColumnOrder(&tierqv1.GroupConfig{})) {
		if o.Words() != nil {
			words[o.Flag()] = o.Words()
		}
	}
	return words
}
