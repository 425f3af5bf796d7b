package plainhttp

import (
	"errors"
	"strings"
	"time"

	"github.com/tierq/tierq/node/notation"
)

// maxMillis is above every limit of the API. It stands for a duration that is too long to be counted.
const maxMillis = 1 << 53

// parseMillis reads a duration such as "1h30m", "1.5 days" or "0", and rounds up to whole milliseconds. It refuses a
// sign, a number without a unit, and "M", which may mean months.
func parseMillis(text string) (ms uint64, ok bool) {
	if strings.ContainsAny(text, "+-") {
		return 0, false
	}
	d, err := notation.ParseDuration(text)
	if errors.Is(err, notation.ErrRange) {
		return maxMillis, true
	}
	return (uint64(d) + uint64(time.Millisecond) - 1) / uint64(time.Millisecond), err == nil
}
