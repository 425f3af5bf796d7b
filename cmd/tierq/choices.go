package main

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// anyCase is the value of a flag that takes one of a few words, or a list of them. It takes the words in any case.
type anyCase struct {
	pflag.Value
	words []string
}

// acceptAnyCase wraps the value of a flag that names a choice.
func acceptAnyCase(f *pflag.Flag) {
	words := flagWords[f.Name]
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
