package doctor

import (
	"cmp"
	"regexp"
	"slices"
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

// bringBack has the problems whose remedy is to start a host, or to wait for one.
var bringBack = [problemCount]bool{
	noCatalogLeader: true, noLeader: true, repairBlocked: true, repairDone: true, quorumElecting: true,
	quorumReadOnly: true, quorumSoft: true, oneDisk: true, nextLossBelowQuorum: true, nextLossStops: true,
}

// causeRemedy returns the remedy of a finding that follows from hosts that run, and else "". Nobody must be told to
// start such a host.
func (e *Examination) causeRemedy(p problem, c cause) string {
	const first = "The hosts run. Do not stop a healthy host now, because it may have the only copy, and first fix "
	isCause := func(host uint64) bool { return e.silence(host).hosts&c.hosts != 0 }
	gone := func(host uint64) bool { return !e.stalled[host] && !e.untrusted[host] && isCause(host) }
	switch {
	case !bringBack[p] || slices.ContainsFunc(e.silent, gone):
		return ""
	case slices.ContainsFunc(e.silent, func(host uint64) bool { return e.untrusted[host] && isCause(host) }):
		return first + "what the check `certificates` names; see RB-10 of the runbook."
	case c.hosts != 0 || c.fault.problem == diskSlow:
		return first + "the host that the check `health` names; see RB-23 of the runbook."
	case c.fault != fault{}:
		return first + "the network that the check `links` names; see RB-24 of the runbook."
	}
	return ""
}

// remedy returns the remedy of a problem with the names of its first finding.
func (t *tally) remedy(first Finding) string {
	general := first.remedy()
	filled := first.names.fill(general)
	if filled != general && t.subjects > 1 {
		filled += " These commands are for " + first.Subject + ", the first of them."
	}
	return validText(filled)
}
