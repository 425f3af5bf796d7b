package definitions

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

var ratePattern = regexp.MustCompile(`^([^/]+)/ *(\d*)([^:]+)(?::(.+))?$`)

// parseRate reads COUNT/PERIOD[:BURST]; nil is no limit. A period of one unit may lack its number, as in 100/s.
func parseRate(text string) (*tierqv1.Rate, error) {
	refuse := func(fix string) (*tierqv1.Rate, error) { return nil, fmt.Errorf("%.40q: %s", text, fix) }
	part := ratePattern.FindStringSubmatch(strings.TrimSpace(text))
	switch word := strings.ToLower(strings.TrimSpace(text)); {
	case word == "" || word == "0" || word == "none":
		return nil, nil
	case part == nil:
		return refuse("write a count and a period, such as 100/1s, with a burst 10/1m:5, or none")
	case part[2] == "" && !strings.HasPrefix(part[3], "."):
		part[2] = "1"
	}
	count, ok := parseRateCount(part[1])
	if !ok {
		return refuse(fmt.Sprintf("write a count from 1 to %d before the slash", queue.MaxRateCount))
	}
	period, err := notation.ParseDuration(part[2] + part[3])
	if err != nil || period < time.Millisecond || period > queue.MaxRatePeriodMs*time.Millisecond ||
		period%time.Millisecond != 0 {
		return refuse("write a period from 1ms to 1d with its unit, such as 100/1s")
	}
	rate := &tierqv1.Rate{Count: count, PeriodMs: uint64(period.Milliseconds())}
	if rate.Burst, ok = parseRateCount(part[4]); !ok && part[4] != "" {
		return refuse(fmt.Sprintf("write a burst from 1 to %d after the colon", queue.MaxRateCount))
	}
	return rate, nil
}

func parseRateCount(text string) (uint32, bool) {
	n, err := notation.ParseCount(strings.TrimSpace(text))
	if err != nil || n < 1 || n > queue.MaxRateCount {
		return 0, false
	}
	return uint32(n), true
}
