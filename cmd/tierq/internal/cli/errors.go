package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tierq/tierq/queue/code"
)

// UsageError reports a mistake in the command line. The program prints it with a pointer to --help, and exits with code
// 2.
type UsageError struct{ text string }

// Error implements error.
func (e *UsageError) Error() string { return e.text }

// Usagef returns a UsageError with a formatted message.
func Usagef(format string, args ...any) error { return &UsageError{fmt.Sprintf(format, args...)} }

// CheckError reports that a command has run, but a check has failed or a condition was not met. The command has already
// printed any details. The program prints the error's text, and exits with code 4.
type CheckError struct{ text string }

// Error implements error.
func (e *CheckError) Error() string { return e.text }

// CheckFailed returns a CheckError with the given message.
func CheckFailed(text string) error { return &CheckError{text} }

// CheckFailedf returns a CheckError with a formatted message.
func CheckFailedf(format string, args ...any) error { return CheckFailed(fmt.Sprintf(format, args...)) }

// ErrorContext returns a suffix for the error line of err. The suffix names the tenant in which the command failed, and
// the hosts that are unhealthy, if this package has attached them to err. Otherwise the suffix is empty.
func ErrorContext(err error) (suffix string) {
	if in, ok := errors.AsType[*tenantError](err); ok {
		suffix += " (in tenant " + in.tenant + ")"
	}
	if unhealthy, ok := errors.AsType[*unhealthyHostsError](err); ok {
		suffix += " (" + unhealthy.hosts + ")"
	}
	return suffix
}

// ErrorLine formats an API error as one line: the code's name, what happened, and what to do. It appends the code's
// standard advice unless the error's text contains a colon. By convention such a text already has the form "problem:
// remedy", like the standard texts in package code.
func ErrorLine(e *code.Error) string {
	line, text := e.Code.String()+": ", e.Text
	if rest, ok := strings.CutPrefix(text, e.Code.String()); ok {
		// Some hosts begin the text with the code's name. Remove it, so that it is not printed twice.
		_, text, _ = strings.Cut(rest, ": ")
	}
	switch fix := e.Code.Info().Text; {
	case text == "":
		line += fix
	case strings.Contains(text, ": "):
		line += text
	default:
		line += text + ": " + fix
	}
	if e.Effect == code.EffectMaybe && e.Code != code.QuorumLost {
		line += " (it may have taken effect)"
	}
	return line
}

// IsUnreachable reports whether e means that the call got no answer from the fleet, as opposed to a refusal.
func IsUnreachable(e *code.Error) bool {
	switch e.Code {
	case code.Unavailable, code.DeadlineExceeded, code.QuorumLost, code.Cancelled:
		return true
	case code.Malformed:
		return true // Something other than a TierQ host has answered at that address.
	}
	return false
}

// EmptyFlagError returns the usage error for a flag that was given with an empty value.
func EmptyFlagError(name string) error {
	return Usagef("--%s is empty: give a value, or leave the flag out", name)
}
