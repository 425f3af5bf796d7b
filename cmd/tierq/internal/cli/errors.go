package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tierq/tierq/queue/code"
)

// UsageError is a command line that cannot be meant.
type UsageError struct{ text string }

func (e *UsageError) Error() string { return e.text }

func Usagef(format string, args ...any) error { return &UsageError{fmt.Sprintf(format, args...)} }

// CheckError is a check that did not hold; what is wrong has been printed.
type CheckError struct{ text string }

func (e *CheckError) Error() string { return e.text }

func CheckFailed(text string) error { return &CheckError{text} }

func CheckFailedf(format string, args ...any) error { return CheckFailed(fmt.Sprintf(format, args...)) }

// ErrorContext returns what this package has attached to a refusal, ready to append to the refusal's line: the tenant
// in which the command failed, and the hosts that are unhealthy. It returns "" if nothing is attached.
func ErrorContext(err error) (suffix string) {
	if in, ok := errors.AsType[*tenantError](err); ok {
		suffix += " (in tenant " + in.tenant + ")"
	}
	if troubled, ok := errors.AsType[*unhealthyHostsError](err); ok {
		suffix += " (" + troubled.hosts + ")"
	}
	return suffix
}

// ErrorLine says what happened and what to do. A text with a colon in it names its own remedy, as the registry's do.
func ErrorLine(e *code.Error) string {
	line, text := e.Code.String()+": ", e.Text
	if rest, ok := strings.CutPrefix(text, e.Code.String()); ok { // a host that quotes the code too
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
		return true // no TierQ host at that address
	}
	return false
}

func EmptyFlagError(name string) error {
	return Usagef("--%s is empty: give a value, or leave the flag out", name)
}
