package filters

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// respelling turns a habit from another product into our spelling. It works on one term as Filter.Lines writes it.
type respelling struct {
	habit    *regexp.Regexp
	ours     string
	actually string
}

var respellings = []respelling{
	{regexp.MustCompile(`(?i)^not ([^=]*[^=!])=`), "$1!=", "NOT is part of the header's name"},
	{regexp.MustCompile(`^(?:attributes|headers?)\.([^=!])`), "$1", "all before = is the header's name"},
	{regexp.MustCompile(`(?i)^(?:routing[-_]?)?key(!?=)`), "$$key$1", "this tests a header, not the message's key"},
	{regexp.MustCompile(`^([^=]*[^=!])=!(.)`), "$1!=$2", "! after = is plain text"},
	{regexp.MustCompile(`([=|])\^([^|$]+)\$`), "$1$2", "a value is no regular expression"},
	{regexp.MustCompile(`=\^(\(.*\))\$$`), "=$1", "a value is no regular expression"},
	{regexp.MustCompile(`([=|])\^([^|*]+?)(?:\.?\*)?(\||$)`), "$1$2*$3", "a value is no regular expression"},
	{regexp.MustCompile(`=\.[*+]$`), "=*", "a value is no regular expression"},
	{regexp.MustCompile(`^\(([^=]+=.+)\)$`), "$1", "brackets are plain text"},
	{regexp.MustCompile(`=[(\[{](.+)[)\]}]$`), "=$1", "brackets are plain text"},
	{regexp.MustCompile(` +OR +`), "|", "OR is plain text"},
	{regexp.MustCompile(`([=|./])[#>+](?:[./][^|=]*)?(\||$)`), "$1*$2", "the only wildcard is * at the end"},
	{regexp.MustCompile(`([^\d ])%(\||$)`), "$1*$2", "the only wildcard is * at the end"},
}

// choiceInside is a term such as type=order.(paid|sent).
var choiceInside = regexp.MustCompile(`^([^=]+=)([^|(]{1,80})\(([^()]+\|[^()]+)\)([^|]{0,80})$`)

// Warnings returns a sentence for each term that looks like the syntax of another product, with our spelling.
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
	for _, r := range respellings {
		if r.habit.MatchString(text) {
			text, reasons = r.habit.ReplaceAllString(text, r.ours), append(reasons, r.actually)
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
