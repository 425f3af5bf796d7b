package definitions

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tierq/tierq/internal/filters"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// note remembers something that is valid, but probably not meant.
func (f *File) note(line int, texts ...string) {
	for _, text := range texts {
		if len(f.notes) < maxProblems {
			f.notes = append(f.notes, fmt.Sprintf("line %d: %s", line, text))
		}
	}
}

func (f *File) noteFilter(g *groupSpec, filter *tierqv1.Filter) {
	if warnings := filters.Warnings(filter); len(warnings) > 0 {
		f.note(f.text.Line(g.key+".filter"), warnings...)
	}
}

// bareList is a filter in brackets without quotes. The decoded file does not tell that from other lists.
var bareList = regexp.MustCompile(`^[^#]*?\bfilter: *\[([^"'\]]*,[^"'\]]*)\]`)

// noteSplitClauses finds [type=a,region=eu], which YAML splits at the comma.
func (f *File) noteSplitClauses(raw []byte) {
	n := 0
	for line := range bytes.Lines(raw) {
		if n++; !bytes.Contains(line, []byte("filter:")) {
			continue
		}
		m := bareList.FindSubmatch(line)
		if m == nil {
			continue
		}
		joined, err := tierqv1.ParseFilter(string(m[1]))
		if err != nil {
			continue
		}
		terms := joined.Clauses[0].Terms
		narrows := func(t *tierqv1.FilterTerm) bool { return t.Not || t.Header != terms[0].Header }
		if slices.ContainsFunc(terms, narrows) {
			f.note(n, fmt.Sprintf("filter: a comma in brackets separates clauses, of which any may match: write "+
				"[%.200q] if all must match, or else quote each clause", joined.Lines()[0]))
		}
	}
}

// fixedZones have no daylight saving time, although most places that use these names do.
var fixedZones = map[string]string{"EST": "America/New_York", "MST": "America/Denver"}

// ScheduleWarnings says where the times of a valid schedule are probably not the intended ones.
func ScheduleWarnings(spec *tierqv1.ScheduleSpec) []string {
	switch zone := spec.Canonical().Zone; {
	case spec.EveryMs != 0 && zone != "UTC":
		return []string{fmt.Sprintf("an interval counts from midnight UTC, whatever the zone: for a time of day in %s "+
			`use a cron expression, such as "0 0 * * *"`, zone)}
	case fixedZones[zone] != "":
		return []string{fmt.Sprintf("zone %s has no daylight saving time: did you mean %s?", zone, fixedZones[zone])}
	case strings.HasPrefix(zone, "Etc/GMT+"), strings.HasPrefix(zone, "Etc/GMT-"):
		offset := strings.NewReplacer("Etc/GMT+", "UTC-", "Etc/GMT-", "UTC+").Replace(zone)
		return []string{fmt.Sprintf("zone %s is %s, with the opposite sign: prefer a name such as Europe/Berlin",
			zone, offset)}
	}
	return nil
}
