package notation

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
)

// The patterns stand guard before the libraries: humanize drops commas wherever they are and cuts fractions off, and
// big.Rat takes any exponent.
var (
	groupedNumber    = regexp.MustCompile(`^[1-9]\d{0,2}(,\d{3})+$`)
	scientificNumber = regexp.MustCompile(`^\d+((\.\d+)?[eE]\+?\d{1,2})?$`)
	numberWithUnit   = regexp.MustCompile(`^([\d.,]+) *([a-zA-Z]*)$`)
	decimalNumber    = regexp.MustCompile(`^(\d+(\.\d+)?|\.\d+)$`)
)

const (
	sizeForms  = "write whole bytes or a number and its unit, such as 65536, 64KiB, 1.5GiB or 10GB"
	countForms = "write a whole number, such as 500, 1_000_000 or 1e6"
)

// ParseCount reads a whole number such as "1000000", "1_000_000", "1,000,000" or "1e6". As in Go, "0x10" is 16 and
// "010" is 8.
func ParseCount(text string) (uint64, error) {
	n := wholeNumber(strings.Trim(text, " "))
	if n == nil {
		return 0, refuse(text, "is not a count: %s", countForms)
	}
	return fit(text, n)
}

// ParseSize reads a number of bytes: a count, or a number and a unit such as "1GB" (10^9), "1 GiB" or "1.5Gi" (2^30).
// Units may be in either case. A fraction of a unit is rounded down to whole bytes, but never to 0, which means
// "no limit" to many options. It refuses a fraction of a byte, and a comma that may be a decimal comma.
func ParseSize(text string) (uint64, error) {
	trimmed := strings.Trim(text, " ")
	if n := wholeNumber(trimmed); n != nil {
		return fit(text, n)
	}
	part := numberWithUnit.FindStringSubmatch(trimmed)
	if part == nil || len(text) > maxValueBytes {
		return 0, refuse(text, "is not a size: %s", sizeForms)
	}
	number, unit := part[1], strings.ToLower(part[2])
	if unit == "" || unit == "b" || unit == "byte" || unit == "bytes" {
		if !groupedNumber.MatchString(number) && strings.ContainsAny(number, ".,") {
			return 0, refuse(text, "is not a whole number of bytes: %s", sizeForms)
		}
		unit = ""
	} else if strings.Contains(number, ",") {
		return 0, refuse(text, "has a comma that may mean two things: write 1.5GB for a fraction, or 1500GB")
	} else if !decimalNumber.MatchString(number) {
		return 0, refuse(text, "is not a size: %s", sizeForms)
	}
	n, err := humanize.ParseBigBytes(number + unit) // exact, while ParseBytes rounds through a float64
	if err != nil {
		return 0, refuse(text, "has an unknown unit: write kB, MB, GB or TB, or KiB, MiB, GiB or TiB")
	}
	if n.Sign() == 0 && strings.ContainsAny(number, "123456789") {
		return 0, refuse(text, "is less than a byte: %s", sizeForms)
	}
	return fit(text, n)
}

// ParseNumber reads the value of an integer flag or key, whose name says what the value counts. A name with "bytes" or
// "size" takes a size, which may end in "/s" if the name ends in "second". A name that ends in "rate" takes a number a
// second. Any other name takes a count.
func ParseNumber(name, text string) (uint64, error) {
	if strings.HasSuffix(name, "second") {
		text = strings.TrimSuffix(text, "/s")
	}
	switch {
	case strings.Contains(name, "bytes") || strings.Contains(name, "size"):
		return ParseSize(text)
	case strings.HasSuffix(name, "rate"):
		return ParsePerSecond(text)
	}
	return ParseCount(text)
}

// wholeNumber returns nil unless text is a whole number without a unit.
func wholeNumber(text string) *big.Int {
	n, err := strconv.ParseUint(text, 0, 64)
	switch {
	case err == nil:
		return new(big.Int).SetUint64(n)
	case errors.Is(err, strconv.ErrRange):
		return new(big.Int).Lsh(big.NewInt(1), 64)
	case len(text) > maxValueBytes:
		return nil
	case groupedNumber.MatchString(text):
		text = strings.ReplaceAll(text, ",", "")
	case !scientificNumber.MatchString(text):
		return nil
	}
	if r, ok := new(big.Rat).SetString(text); ok && r.IsInt() {
		return r.Num()
	}
	return nil
}

func fit(text string, n *big.Int) (uint64, error) {
	if !n.IsUint64() {
		return 0, refuse(text, "is %w: the number must fit in 64 bits", ErrRange)
	}
	return n.Uint64(), nil
}

// FormatSize writes n exactly, in the largest unit that divides it: "1MiB", "10GB" or "1500". ParseSize reads it back.
func FormatSize(n uint64) string {
	for _, unit := range []struct {
		bytes uint64
		name  string
	}{
		{humanize.TiByte, "TiB"}, {humanize.TByte, "TB"}, {humanize.GiByte, "GiB"}, {humanize.GByte, "GB"},
		{humanize.MiByte, "MiB"}, {humanize.MByte, "MB"}, {humanize.KiByte, "KiB"}, {humanize.KByte, "kB"},
	} {
		if n != 0 && n%unit.bytes == 0 {
			return strconv.FormatUint(n/unit.bytes, 10) + unit.name
		}
	}
	return strconv.FormatUint(n, 10)
}
