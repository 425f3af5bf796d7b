package notation

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"
)

var (
	// timePattern has the groups year, month, day, hour, minute, second, fraction, and the offset's hours and minutes.
	timePattern = regexp.MustCompile(`^(\d{4})[-/](\d\d?)[-/](\d\d?)` +
		`(?:(?:T| +)(\d\d?):(\d\d)(?::(\d\d)([.,]\d+)?)? *(?:Z|UTC|GMT|([+-]\d\d)(?::?(\d\d))?)?| *UTC)?$`)
	yearLast  = regexp.MustCompile(`^\d\d?[-/.]\d\d?[-/.]\d{2,4}\b`)
	namedZone = regexp.MustCompile(`:\d\d *[A-Z][A-Z/_]{2,}$`)
	dateStart = regexp.MustCompile(`^ *\d+([-/]|\.\d+\.)`)
)

const timeForms = "2030-01-02, 2030-01-02 15:04 (both in UTC) or 2030-01-02T15:04:05+01:00"

// ParseTime reads a time such as "2030-01-02T15:04:05+01:00", "2030-01-02 15:04" or "2030-01-02". A time without a
// zone is in UTC, whatever the machine's zone is. It refuses a date that does not begin with the year, and the name of
// any zone but UTC.
func ParseTime(text string) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at, nil
	}
	upper := strings.ToUpper(strings.Trim(text, " "))
	part := timePattern.FindStringSubmatch(upper)
	switch {
	case part != nil && len(text) <= maxValueBytes:
	case yearLast.MatchString(upper):
		return time.Time{}, refuse(text, "may begin with the day or the month: write the year first, as in 2030-01-02")
	case namedZone.MatchString(upper):
		return time.Time{}, refuse(text, "names a zone, which may have several offsets: write the offset, as in "+
			"2030-01-02 15:04+01:00")
	default:
		return time.Time{}, refuse(text, "is not a time: write a time such as %s", timeForms)
	}
	at, err := time.Parse(time.RFC3339, fmt.Sprintf("%s-%02s-%02sT%02s:%02s:%02s%s%s:%02s",
		part[1], part[2], part[3], part[4], part[5], part[6], part[7], cmp.Or(part[8], "+00"), part[9]))
	if err != nil {
		return time.Time{}, refuse(text, "does not exist: write year-month-day, and a time from 00:00 to 23:59")
	}
	return at, nil
}

// ParsePast reads a time, or how long before now that time was: "2h" or "2h ago".
func ParsePast(text string, now time.Time) (time.Time, error) {
	return timeOrDuration(strings.TrimSuffix(strings.TrimRight(text, " "), " ago"), now, -1, "ago, such as 2h")
}

// ParseFuture reads a time, or how long after now that time is.
func ParseFuture(text string, now time.Time) (time.Time, error) {
	return timeOrDuration(text, now, 1, "from now, such as 90d")
}

func timeOrDuration(text string, now time.Time, direction time.Duration, example string) (time.Time, error) {
	if dateStart.MatchString(text) {
		return ParseTime(text)
	}
	d, err := ParseDuration(text)
	if d < 0 || err != nil && !durationPart.MatchString(text) {
		return time.Time{}, refuse(text, "is not a time: say how long %s, or write a time such as %s",
			example, timeForms)
	}
	return now.Add(direction * d), err
}
