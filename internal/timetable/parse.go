package timetable

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/netresearch/go-cron"
)

const (
	example = `such as "30 2 * * mon-fri" for 02:30 on working days`
	// maxEveryMs is ten years.
	maxEveryMs = 10 * 365 * 24 * 3600 * 1000
	allHours   = 1<<24 - 1
)

// The positions of the fields.
const (
	minute = iota
	hour
	dayOfMonth
	month
	dayOfWeek
)

// A 29 February that is a Sunday may be forty years away.
var parser = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor |
	cron.DowOrDom | cron.DomL).WithMaxSearchYears(41)

var (
	descriptors = []string{"@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually"}
	fields      = [...]struct{ name, values string }{
		{"minute", "0 to 59"}, {"hour", "0 to 23"}, {"day of month", "1 to 31 or L for the last day"},
		{"month", "1 to 12 or jan to dec"}, {"day of week", "0 to 7 or sun to sat"},
	}
	word     = regexp.MustCompile(`\S+`)
	item     = `(\*|\?|\w+(-\w+)?)(/\d+)?`
	field    = regexp.MustCompile(`^` + item + `(,` + item + `)*$`)
	longName = regexp.MustCompile(`\b((sun|mon|tues|wednes|thurs|fri|satur)day|january|february|march|april|june|` +
		`july|august|september|october|november|december)\b`)
)

// New makes the timetable of either a cron expression or an interval. An empty zone is UTC. An error begins with the
// name of the field, cron, every or zone, and gives the position and an example. The expression means what it means
// in a crontab.
func New(expression string, everyMs uint64, zone string) (*Timetable, error) {
	return build(expression, everyMs, zone, true)
}

// NewLegacy is New by the rules of the releases before format level 8. crontab.go lists the differences.
func NewLegacy(expression string, everyMs uint64, zone string) (*Timetable, error) {
	return build(expression, everyMs, zone, false)
}

func build(expression string, everyMs uint64, zone string, crontab bool) (t *Timetable, err error) {
	t = &Timetable{every: int64(everyMs / 1000)}
	switch {
	case (expression == "") == (everyMs == 0):
		return nil, errors.New("cron, every: give exactly one of them, " + example + ", or 5m")
	case everyMs%1000 != 0 || everyMs > maxEveryMs:
		return nil, fmt.Errorf("every: %d ms: use whole seconds from 1s to ten years, such as 90s", everyMs)
	}
	if t.zone, err = LoadZone(zone); err != nil || everyMs != 0 {
		return t, err
	}
	spec, err := parse(expression, crontab)
	if err != nil {
		return nil, fmt.Errorf("cron: %.80q: %w", expression, err)
	}
	t.wall, t.realTime = spec, spec.Hour&allHours == allHours
	if words := strings.Fields(expression); crontab && len(words) == len(fields) {
		t.realTime = isWildcard(words[minute]) || isWildcard(words[hour])
	}
	return t, nil
}

// HasLastDay reports whether an expression uses L, the last day of a month.
func HasLastDay(expression string) bool {
	words := word.FindAllString(strings.ToLower(expression), -1)
	return len(words) == len(fields) && strings.Contains(words[dayOfMonth], "l")
}

func parse(expression string, crontab bool) (*cron.SpecSchedule, error) {
	places := word.FindAllStringIndex(expression, -1)
	words := word.FindAllString(strings.ToLower(expression), -1)
	bothDays := len(words) != len(fields) || isWildcard(words[dayOfMonth]) || isWildcard(words[dayOfWeek])
	switch {
	case len(words) == 1 && slices.Contains(descriptors, words[0]):
	case len(words) > 0 && words[0] == "@every":
		return nil, errors.New("give an interval as every, such as 5m")
	case len(words) > 0 && strings.Contains(words[0], "tz="):
		return nil, errors.New("give the time zone as zone, such as Europe/Berlin")
	case len(words) == 1 && words[0][0] == '@':
		return nil, errors.New("use @hourly, @daily, @weekly, @monthly or @yearly, or five fields, " + example)
	case len(words) != len(fields):
		return nil, fmt.Errorf("%d fields: write five, minute, hour, day of month, month and day of week, %s",
			len(words), example)
	default:
		for i := range words {
			words[i] = longName.ReplaceAllStringFunc(words[i], func(name string) string { return name[:3] })
			if crontab {
				words[i] = expandSteps(i, words[i])
			}
			alone := slices.Repeat([]string{"*"}, len(fields))
			alone[i] = words[i]
			if _, err := parser.Parse(strings.Join(alone, " ")); err != nil || !field.MatchString(words[i]) {
				return nil, fmt.Errorf("character %d, the %s: use %s, or *, with lists, ranges, and steps that are "+
					"shorter than their range, %s", utf8.RuneCountInString(expression[:places[i][0]])+1,
					fields[i].name, fields[i].values, example)
			}
		}
	}
	parsed, err := parser.Parse(strings.Join(words, " "))
	if err != nil {
		return nil, err
	}
	spec := parsed.(*cron.SpecSchedule)
	if crontab {
		spec.Dom, spec.Dow, spec.DowOrDom = spec.Dom&^starBit, spec.Dow&^starBit, !bothDays
	}
	if spec.Location = time.UTC; spec.Next(time.Unix(0, 0)).IsZero() {
		return nil, errors.New("it never fires, because the month has no such day: write another day, " + example)
	}
	return spec, nil
}
