package declare

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// flagNames are the flags that are not named as their field is without its unit.
var flagNames = map[string]string{"retain": "retain-age", "dedup": "dedup-window", "backoff-base": "backoff"}

// flags returns the flags of a configure command that remove the differences.
func (ds Differences) flags() (flags advice.Flags) {
	for _, d := range ds {
		if d.Remedy != Configure {
			continue
		}
		name := strings.TrimSuffix(strings.TrimSuffix(d.Option, "_ms"), "_permille")
		name = strings.ReplaceAll(name, "_", "-")
		name = "--" + cmp.Or(flagNames[name], name)
		switch value := d.flagValue(); {
		case d.Option == "filter":
			for _, clause := range clausesOf(d.Want) {
				flags = append(flags, name, clause)
			}
		case d.Want == "true":
			flags = append(flags, name)
		case d.Want == "false" || value == "":
			flags = append(flags, name+"="+value)
		default:
			flags = append(flags, name, value)
		}
	}
	return flags
}

// flagValue turns Want, as text has written it, into the value of a flag.
func (d Difference) flagValue() string {
	number, _ := strconv.ParseFloat(d.Want, 64)
	switch {
	case strings.HasSuffix(d.Option, "_ms"):
		var spans []string
		for ms := range strings.SplitSeq(strings.Trim(d.Want, "[]"), ",") {
			if span, err := time.ParseDuration(ms + "ms"); err == nil {
				spans = append(spans, span.String())
			}
		}
		return strings.Join(spans, ",")
	case d.Option == "jitter_permille":
		return strconv.FormatFloat(number/10, 'f', -1, 64)
	case d.Option == "backoff_factor_permille":
		return strconv.FormatFloat(number/1000, 'f', -1, 64)
	case strings.HasPrefix(d.Want, `"`):
		return strings.Trim(d.Want, `"`)
	}
	// An enum's value, such as OVERFLOW_DROP_OLDEST, has the option's name before it.
	word := strings.ReplaceAll(strings.ToLower(d.Want), "_", "-")
	if _, value, isEnum := strings.Cut(word, d.Option+"-"); isEnum {
		return value
	}
	return word
}

// filterText writes a filter's clauses in quotes, joined by "or".
func filterText(f *tierqv1.Filter) string {
	clauses := f.Lines()
	for i, clause := range clauses {
		clauses[i] = strconv.Quote(clause)
	}
	return cmp.Or(strings.Join(clauses, " or "), "none")
}

// clausesOf reads what filterText has written.
func clausesOf(text string) (clauses []string) {
	for {
		quoted, err := strconv.QuotedPrefix(text)
		if err != nil {
			return clauses
		}
		clause, _ := strconv.Unquote(quoted)
		clauses, text = append(clauses, clause), strings.TrimPrefix(text[len(quoted):], " or ")
	}
}
