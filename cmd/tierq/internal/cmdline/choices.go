package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tierq/tierq/cmd/tierq/internal/option"
	"github.com/tierq/tierq/internal/definitions"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// anyCase wraps the value of a flag that takes one of a few words, or a list of them, so that the flag accepts the
// words in upper or lower case.
type anyCase struct {
	pflag.Value
	words []string
}

// acceptAnyCase makes f case-insensitive if it is a flag with a fixed set of words. Other flags stay unchanged.
func acceptAnyCase(f *pflag.Flag) {
	words := FlagWords[f.Name]
	if f.Name == "admin" {
		words = []string{"off"}
	}
	if _, done := f.Value.(anyCase); done || words == nil {
		return
	}
	if f.Value = (anyCase{f.Value, words}); f.DefValue == "[]" {
		f.DefValue = "" // The help should not show an empty default, but pflag hides "[]" only for its own types.
	}
}

// Set implements pflag.Value. It converts known words to lower case. Other text is passed on as typed, so that the
// command's error quotes what the user wrote.
func (v anyCase) Set(text string) error {
	items := strings.Split(text, ",")
	for i, item := range items {
		if lower := strings.ToLower(item); slices.Contains(v.words, lower) {
			items[i] = lower
		}
	}
	return v.Value.Set(strings.Join(items, ","))
}

// FlagWords maps the name of each flag that takes one of a few words to those words. Shell completion offers them.
var FlagWords = withOptionWords(map[string][]string{
	"hold":   {"key", "group"},
	"missed": definitions.MissedWords,
	"output": {"body", "json"},
	"state":  {"ready", "in-flight", "retrying", "delayed", "blocked", "dead", "finished"},
	"start":  {"earliest", "latest"},
	"role":   {"produce", "consume", "admin", "operator", "backup"},
	"log":    {"debug", "info", "warn", "error"},
})

// withOptionWords adds the options of queues and groups that take one of a few words to the map, by flag name, and
// returns the map.
func withOptionWords(words map[string][]string) map[string][]string {
	for _, o := range slices.Concat(option.InColumnOrder(&tierqv1.QueueOptions{}),
		option.InColumnOrder(&tierqv1.GroupConfig{})) {
		if o.Words() != nil {
			words[o.Flag()] = o.Words()
		}
	}
	return words
}
