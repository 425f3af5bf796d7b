package filters

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// respelling turns a habit from another product into our spelling. It works on one term as Filter.Lines writes it.
type respelling struct {
	Habit, Ours, Actually string
	pattern               *regexp.Regexp // Habit, in any case
}

// The console reads this table too, so its expressions must mean the same in JavaScript.
//
//go:embed respellings.json
var table []byte

var respellings = sync.OnceValue(func() (all []respelling) {
	if err := json.Unmarshal(table, &all); err != nil {
		panic("BUG: respellings.json: " + err.Error())
	}
	for i := range all {
		all[i].pattern = regexp.MustCompile("(?i)" + all[i].Habit)
	}
	return all
})

// choiceInside is a term such as type=order.(paid|sent).
var choiceInside = regexp.MustCompile(`^([^=]+=)([^|(]{1,80})\(([^()]+\|[^()]+)\)([^|]{0,80})$`)

// Warnings returns a sentence for each term that looks like the syntax of another product, or that has
// characters from a word processor, with our spelling.
func Warnings(f *tierqv1.Filter) (warnings []string) {
	for _, c := range f.Parsed() {
		for _, t := range c.Terms {
			if ours, reasons := respell(text(t)); len(reasons) > 0 {
				warnings = append(warnings, fmt.Sprintf("filter %.200q is taken literally (%s): did you mean %.200q?",
					text(t), strings.Join(slices.Compact(reasons), "; "), ours))
			}
		}
	}
	return warnings
}

func respell(text string) (ours string, reasons []string) {
	for _, r := range respellings() {
		if r.pattern.MatchString(text) {
			text, reasons = r.pattern.ReplaceAllString(text, r.Ours), append(reasons, r.Actually)
		}
	}
	if m := choiceInside.FindStringSubmatch(text); m != nil {
		name, before, choices, after := m[1], m[2], m[3], m[4]
		text = name + before + strings.ReplaceAll(choices, "|", after+"|"+before) + after
		reasons = append(reasons, "brackets are plain text")
	}
	return text, reasons
}

// text writes a term. A term keeps its prefixes behind its values, so those in brackets, as in (eu*|us), move back.
func text(t *term) string {
	line := func(t *term) string { return (&tierqv1.Filter{Clauses: []*clause{{Terms: []*term{t}}}}).Lines()[0] }
	last := len(t.Values) - 1
	if last < 0 || len(t.Prefixes) == 0 || !strings.HasSuffix(t.Values[last], ")") {
		return line(t)
	}
	front, end := proto.CloneOf(t), &term{Values: t.Values[last:]}
	front.Values = t.Values[:last]
	return line(front) + "|" + strings.TrimPrefix(line(end), "=")
}
