package plainhttp

import (
	"math"
	"regexp"
	"strconv"
	"strings"
)

// maxMillis is above every limit of the API, and a float64 holds it exactly.
const maxMillis = 1 << 53

// unitMillis has the units that people type. time.ParseDuration knows neither days nor "min".
var unitMillis = map[string]float64{
	"ms": 1,
	"s":  1e3, "sec": 1e3, "secs": 1e3, "second": 1e3, "seconds": 1e3,
	"m": 60e3, "min": 60e3, "mins": 60e3, "minute": 60e3, "minutes": 60e3,
	"h": 3600e3, "hr": 3600e3, "hour": 3600e3, "hours": 3600e3,
	"d": 86400e3, "day": 86400e3, "days": 86400e3,
	"w": 604800e3, "week": 604800e3, "weeks": 604800e3,
}

var durationPart = regexp.MustCompile(`^ *(\d{1,16}(?:\.\d{1,9})?) *([a-zA-Z]+)`)

// parseMillis reads a duration such as "1h30m", "1.5 days" or "0", and rounds up to whole milliseconds. It refuses a
// number without a unit, and "M", which may mean months.
func parseMillis(text string) (ms uint64, ok bool) {
	if text == "0" {
		return 0, true
	}
	var micros float64
	for first := true; first || text != ""; first = false {
		part := durationPart.FindStringSubmatch(text)
		if part == nil {
			return 0, false
		}
		unit, known := unitMillis[strings.ToLower(part[2])]
		if !known || part[2] == "M" {
			return 0, false
		}
		number, _ := strconv.ParseFloat(part[1], 64) // The pattern has checked it.
		micros += math.Round(number * unit * 1e3)    // 1.1 s must not become 1,101 ms.
		text = text[len(part[0]):]
	}
	return uint64(min(math.Ceil(micros/1e3), maxMillis)), true
}
