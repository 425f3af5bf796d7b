package doctor

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/tierq/tierq/internal/advice"
)

// names are what a finding fills into the commands of its problem's remedy.
type names struct {
	subject
	named string // the value of --tenant; "" leaves the flag out
	flags string // the change that ends the problem; no slice, because users may compare findings
}

func (e *Examination) namesOf(s subject) names {
	if e.manyTenants {
		return names{subject: s, named: s.Tenant}
	}
	return names{subject: s, named: advice.Named(s.Tenant)}
}

var (
	remedyCommand = regexp.MustCompile("`tierq [^`]+`")
	runbookEntry  = regexp.MustCompile(`RB-\d+`)
	placeholder   = regexp.MustCompile(`\b(?:TENANT|QUEUE|PARTITION|GROUP|HOST|FLAGS)\b`)
)

// fill replaces the placeholders in the commands of a text.
func (n names) fill(text string) string {
	values := map[string]any{
		"TENANT": cmp.Or(n.Tenant, defaultTenant), "QUEUE": n.Queue, "PARTITION": n.Number, "GROUP": n.name,
		"HOST": n.host, "FLAGS": advice.Flags(strings.Fields(n.flags)),
	}
	return remedyCommand.ReplaceAllStringFunc(text, func(command string) string {
		var operands []any
		format := placeholder.ReplaceAllStringFunc(strings.Trim(command, "`"), func(name string) string {
			operands = append(operands, values[name])
			return "%v"
		})
		if operands == nil {
			return command
		}
		return advice.Within(n.named, advice.Command(format, operands...))
	})
}

// remedy returns the remedy of a problem with the names of its first finding.
func (t *tally) remedy(first Finding) string {
	general := problems[first.problem].remedy
	filled := first.names.fill(general)
	if filled != general && t.subjects > 1 {
		filled += " These commands are for " + first.Subject + ", the first of them."
	}
	return validText(filled)
}
