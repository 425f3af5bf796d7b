package notation

import (
	"math/big"
	"regexp"
	"strings"
	"time"
)

// Bounds of a Rate.
const (
	MaxRateCount  = 1_000_000 // bounds the burst too
	MaxRatePeriod = 24 * time.Hour
)

// Rate is Count events in each Period, and at most Burst at once. The zero value is no limit.
type Rate struct {
	Count  uint32
	Period time.Duration // whole milliseconds
	Burst  uint32        // 0 if the text has none
}

var (
	ratePattern = regexp.MustCompile(`^([^/]+)(?:/| per ) *(\d*)([^:]+)(?::(.+))?$`)
	// pointedThousands matches a point that may separate thousands.
	pointedThousands = regexp.MustCompile(`^[1-9]\d{0,2}\.\d{3}$`)
)

// ParseRate reads COUNT/PERIOD[:BURST], such as "100/s", "10/5min" or "10/1m:5". A fraction lengthens the period:
// "0.5/s" is 1 in 2s. The empty text, "0" and "none" are no limit.
func ParseRate(text string) (Rate, error) {
	part := ratePattern.FindStringSubmatch(strings.TrimSpace(text))
	switch word := strings.ToLower(strings.TrimSpace(text)); {
	case word == "" || word == "0" || word == "none":
		return Rate{}, nil
	case part == nil:
		return Rate{}, refuse(text, "is not a rate: write a count and a period, such as 100/1s, 10/1m:5 with a "+
			"burst of 5, or none")
	case part[2] == "" && !strings.HasPrefix(part[3], "."):
		part[2] = "1"
	}
	count, err := rateCount(text, strings.TrimSpace(part[1]))
	if err != nil {
		return Rate{}, err
	}
	period, err := ParseDuration(part[2] + part[3])
	if err != nil || period < time.Millisecond || period > MaxRatePeriod || period%time.Millisecond != 0 {
		return Rate{}, refuse(text, "has no valid period: write a period from 1ms to 1d with its unit, such as 100/1s")
	}
	if !isRateCount(count.Num()) || count.Denom().Cmp(big.NewInt(int64(MaxRatePeriod/period))) > 0 {
		return Rate{}, refuse(text, "is too fine a fraction: write a whole count and a period up to 1d, such as 1/3s")
	}
	rate := Rate{Count: uint32(count.Num().Uint64()), Period: period * time.Duration(count.Denom().Int64())}
	if part[4] != "" {
		burst := wholeNumber(strings.TrimSpace(part[4]))
		if !isRateCount(burst) {
			return Rate{}, refuse(text, "has no valid burst: write a burst from 1 to %d after the colon", MaxRateCount)
		}
		rate.Burst = uint32(burst.Uint64())
	}
	return rate, nil
}

func isRateCount(n *big.Int) bool {
	return n != nil && n.Sign() > 0 && n.IsUint64() && n.Uint64() <= MaxRateCount
}

// rateCount reads the number before the slash of a rate.
func rateCount(rate, number string) (*big.Rat, error) {
	count := new(big.Rat)
	switch whole := wholeNumber(number); {
	case whole != nil:
		count.SetInt(whole)
	case strings.Contains(number, ","):
		return nil, refuse(rate, "has a comma that may mean two things: write 1.5/s for a fraction, or 1500/s")
	case pointedThousands.MatchString(number):
		return nil, refuse(rate, "has a point that may mean two things: write 1.5/s for a fraction, or 1500/s")
	case len(number) <= maxValueBytes && decimalNumber.MatchString(number):
		count.SetString(number)
	}
	if count.Sign() == 0 || count.Cmp(big.NewRat(MaxRateCount, 1)) > 0 {
		return nil, refuse(rate, "has no valid count: write a count above 0 and up to %d, or none for no limit",
			MaxRateCount)
	}
	return count, nil
}

// ParsePerSecond reads a whole number of events a second: a count, or a rate such as "50/s" or "600/min".
func ParsePerSecond(text string) (uint64, error) {
	if !ratePattern.MatchString(text) {
		return ParseCount(text)
	}
	rate, err := ParseRate(text)
	if err != nil {
		return 0, err
	}
	scaled := time.Duration(rate.Count) * time.Second
	if rate.Burst != 0 || scaled%rate.Period != 0 {
		return 0, refuse(text, "is not a whole number a second: write a rate without a burst, such as 50/s or 600/min")
	}
	return uint64(scaled / rate.Period), nil
}
