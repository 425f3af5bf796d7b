package notation

import (
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/xhit/go-str2duration/v2"
)

// durationUnits maps the units that people type, in lower case, to those of str2duration, which lacks only "y".
var durationUnits = map[string]string{
	"ns": "ns", "us": "us", "µs": "us", "μs": "us", "ms": "ms",
	"s": "s", "sec": "s", "secs": "s", "second": "s", "seconds": "s",
	"m": "m", "min": "m", "mins": "m", "minute": "m", "minutes": "m",
	"h": "h", "hr": "h", "hrs": "h", "hour": "h", "hours": "h",
	"d": "d", "day": "d", "days": "d",
	"w": "w", "week": "w", "weeks": "w",
	"y": "y", "yr": "y", "yrs": "y", "year": "y", "years": "y",
}

var (
	durationPart = regexp.MustCompile(`^ *(\d+(?:\.\d*)?|\.\d+) *(\pL*)`)
	monthUnit    = regexp.MustCompile(`(?i)^(mos?|months?)$`)
)

const durationForms = "write a number and its unit, such as 500ms, 30s, 5m, 1h30m, 7d or 2w"

// ParseDuration reads a duration such as "90s", "5min", "1d12h" or "2 weeks". A day has 24 hours, a year 365 days,
// and units may be in either case. It refuses months, "M", which may mean months, and a number without a unit other
// than 0. A sign is allowed: the caller decides about negative values.
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	short, err := shortDuration(text)
	if err != nil {
		return 0, err
	}
	d, err := str2duration.ParseDuration(short)
	if err != nil { // The syntax is checked, so this is an overflow.
		return 0, refuse(text, "is %w: a duration is at most 106751d", ErrRange)
	}
	return d, nil
}

// shortDuration checks the syntax of text, and rewrites it with str2duration's units and without spaces.
func shortDuration(text string) (string, error) {
	var short strings.Builder
	rest := strings.Trim(text, " ")
	if strings.HasPrefix(rest, "-") || strings.HasPrefix(rest, "+") {
		short.WriteByte(rest[0])
		rest = rest[1:]
	}
	if rest == "0" {
		return rest, nil
	}
	for first := true; first || rest != ""; first = false {
		part := durationPart.FindStringSubmatch(rest)
		if part == nil || len(text) > maxValueBytes {
			return "", refuse(text, "is not a duration: %s", durationForms)
		}
		rest = rest[len(part[0]):]
		unit, known := durationUnits[strings.ToLower(part[2])]
		switch number := part[1]; {
		case part[2] == "M":
			return "", refuse(text, "may mean minutes or months: write %sm for minutes, or days such as 30d", number)
		case part[2] == "" && rest == "":
			return "", refuse(text, "lacks a unit: write %[1]ss, %[1]sm, %[1]sh or %[1]sd", number)
		case part[2] == "" && rest[0] == ',':
			return "", refuse(text, "has a comma that may mean two things: write 1.5s for a fraction, or 1500s")
		case monthUnit.MatchString(part[2]):
			return "", refuse(text, "counts months, which differ in length: write days, such as 30d")
		case !known:
			return "", refuse(text, "is not a duration: %s", durationForms)
		case unit == "y":
			years, _ := new(big.Rat).SetString(number) // durationPart has checked the number.
			part[1], unit = years.Mul(years, big.NewRat(365, 1)).FloatString(len(number)), "d"
		}
		short.WriteString(part[1] + unit)
	}
	return short.String(), nil
}

// FormatDuration writes d with days and without zero parts, as in "30d" or "1d12h". ParseDuration reads it back.
func FormatDuration(d time.Duration) string {
	const day = str2duration.Day
	days, rest := d/day, d%day
	if days == 0 {
		return str2duration.String(d)
	}
	text := strconv.FormatInt(int64(days), 10) + "d"
	if rest != 0 {
		text += str2duration.String(rest.Abs())
	}
	return text
}
