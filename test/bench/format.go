package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// none stands in a cell that has no figure.
const none = "–"

// thousands writes a number that is not negative as 12,345.
func thousands(n float64) string {
	s := strconv.FormatFloat(n, 'f', 0, 64)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func millis(d time.Duration) string {
	switch ms := float64(d) / float64(time.Millisecond); {
	case d == 0:
		return none
	case ms < 10:
		return fmt.Sprintf("%.2f ms", ms)
	case ms < 1000:
		return fmt.Sprintf("%.1f ms", ms)
	default:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
}

// micros writes microseconds without the unit.
func micros(d time.Duration) string {
	us := float64(d) / float64(time.Microsecond)
	if us < 100 {
		return fmt.Sprintf("%.1f", us)
	}
	return thousands(us)
}

func mebibytes(n int) string {
	if n%1024 == 0 {
		return fmt.Sprint(n/1024, " GiB")
	}
	return fmt.Sprint(n, " MiB")
}

// oneLine is an error's text without line breaks and control characters.
func oneLine(err error) string {
	return strings.Join(strings.FieldsFunc(err.Error(), func(r rune) bool { return !unicode.IsPrint(r) }), " ")
}
