package timetable

import (
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/netresearch/go-cron"
)

// New follows Debian's cron. The legacy rules are mostly the library's, and differ in four ways:
//
//	                                 crontab                          legacy
//	both day fields must match if    one of them begins with *        one of them has a * without a step
//	runs follow real time if         minute or hour begins with *     every hour matches
//	a step as long as its range      matches the first value          is refused
//	a step across Sunday             counts Sunday once               counts Sunday twice

// starBit is the library's mark on a field that has a * without a step.
const starBit = 1 << 63

var (
	bounds  = [...]struct{ low, high int }{{0, 59}, {0, 23}, {1, 31}, {1, 12}, {0, 7}}
	stepped = regexp.MustCompile(`^(\*|\?|\w+)(?:-(\w+))?/(\d{1,9})$`)
)

func isWildcard(field string) bool { return field[0] == '*' || field[0] == '?' }

// expandSteps replaces the steps that the library refuses or miscounts by their values.
func expandSteps(position int, field string) string {
	items := strings.Split(field, ",")
	for i, item := range items {
		if set := valuesOfStep(position, item); set != 0 {
			items[i] = listOf(set)
		}
	}
	return strings.Join(items, ",")
}

// valuesOfStep returns the values of an item as bits, or 0 to leave the item to the library.
func valuesOfStep(position int, item string) (set uint64) {
	match := stepped.FindStringSubmatch(item)
	if match == nil || !field.MatchString(item) {
		return 0
	}
	first, last := bounds[position].low, bounds[position].high
	size := last - first + 1
	if !isWildcard(item) {
		first = valueOf(position, match[1])
	}
	if match[2] != "" {
		last = valueOf(position, match[2])
	}
	step, _ := strconv.Atoi(match[3])
	switch {
	case first < 0 || last < 0 || step == 0:
	case position <= hour && step > size: // Nobody means "every hour" by */90.
	case position == dayOfWeek && first > last:
		for day := first; day <= last+7; day += step {
			set |= 1 << (day % 7)
		}
	case step > (last-first+size)%size:
		set = 1 << first
	}
	return set
}

// valueOf reads a number or a name of a field; -1 if the field has no such value.
func valueOf(position int, text string) int {
	number, err := strconv.Atoi(text)
	for value := bounds[position].low; value <= bounds[position].high; value++ {
		if err == nil && number == value ||
			position == month && strings.EqualFold(text, time.Month(value).String()[:3]) ||
			position == dayOfWeek && strings.EqualFold(text, time.Weekday(value % 7).String()[:3]) {
			return value
		}
	}
	return -1
}

func listOf(set uint64) string {
	var values []string
	for ; set != 0; set &= set - 1 {
		values = append(values, strconv.Itoa(bits.TrailingZeros64(set)))
	}
	return strings.Join(values, ",")
}

// LegacyDiffers reports whether New and NewLegacy give an expression different times, or only one of them accepts it.
func LegacyDiffers(expression, zone string) bool {
	crontab, err := New(expression, 0, zone)
	legacy, legacyErr := NewLegacy(expression, 0, zone)
	if err != nil || legacyErr != nil {
		return (err == nil) != (legacyErr == nil)
	}
	return daysOf(crontab.wall) != daysOf(legacy.wall) || crontab.realTime != legacy.realTime && legacy.meetsChange()
}

// daysOf returns, by day of week, the days of the month that match. Bit 0 stands for the days that use L.
func daysOf(s *cron.SpecSchedule) (days [7]uint64) {
	const all = 1<<32 - 1
	listed := s.Dom & all
	if len(s.DomConstraints) > 0 || listed == all-1 {
		listed |= 1
	}
	either := s.DowOrDom && (s.Dom|s.Dow)&starBit == 0
	for day := range days {
		switch matches := s.Dow&(1<<day) != 0; {
		case matches && either:
			days[day] = all
		case matches || either:
			days[day] = listed
		}
	}
	return days
}

// meetsChange reports whether realTime matters at the zone's clock changes. It looks at the ten years after the
// program's database, so that the answer does not depend on the day.
func (t *Timetable) meetsChange() bool {
	const near = 3 * secondsPerHour
	other, year := *t, yearOf(builtIn().Comment)+1
	other.realTime = !t.realTime
	begin := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
	for at, end := begin.Unix(), begin.AddDate(10, 0, 0).Unix(); at != 0 && at < end; _, _, at = t.period(at) {
		if !slices.Equal(t.between(at-near, at+near), other.between(at-near, at+near)) {
			return true
		}
	}
	return false
}

// Respell returns an expression to which both rules give the times that the legacy rules give to this one.
func Respell(expression, zone string) string {
	words := strings.Fields(expression)
	legacy, err := NewLegacy(expression, 0, zone)
	if err != nil || len(words) != len(fields) {
		return expression
	}
	spellOut := func(positions ...int) {
		for _, i := range positions {
			if isWildcard(words[i]) {
				words[i] = fmt.Sprintf("%d-%d%s", bounds[i].low, bounds[i].high, words[i][1:])
			}
		}
	}
	if strings.Contains(words[dayOfWeek], "/") {
		words[dayOfWeek] = listOf(legacy.wall.Dow &^ starBit)
	}
	switch {
	case legacy.wall.Dow&starBit != 0:
		words[dayOfWeek] = "*"
	case legacy.wall.Dom&starBit != 0:
		words[dayOfMonth] = "*"
	default:
		spellOut(dayOfMonth)
	}
	if legacy.realTime {
		words[hour] = "*"
	} else {
		spellOut(minute, hour)
	}
	return strings.Join(words, " ")
}
