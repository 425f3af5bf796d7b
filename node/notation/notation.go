// Package notation reads durations, sizes, counts, rates, times, text files and tokens as people write them. Flags,
// YAML files and the plain HTTP routes share it, so a value is spelled the same everywhere. The console has a parser of
// its own, and testdata/cases.json tests both. docs/reference/notation.md describes the notation.
//
// Whatever time.ParseDuration and strconv.ParseUint with base 0 accept keeps its value. Text that may mean two things
// is refused. An error says how to write the value; the caller adds the flag, key or file.
//
// The package has no state and knows nothing of queues.
package notation

import (
	"errors"
	"fmt"
)

// maxValueBytes bounds a duration, size, count or time in any notation but Go's own.
const maxValueBytes = 256

// ErrRange is wrapped by the error for a value that is well written but too large for its type.
var ErrRange = errors.New("too large")

// refuse begins an error with the start of the refused text.
func refuse(text, format string, args ...any) error {
	return fmt.Errorf("%.40q %w", text, fmt.Errorf(format, args...))
}
