package failure

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// opaque leaves its cause out of its text.
type opaque struct{ cause error }

func (*opaque) Error() string   { return "fetch failed" }
func (e *opaque) Unwrap() error { return e.cause }

func TestAReasonIsOneLineWithTheRootCause(t *testing.T) {
	long, circle := strings.Repeat("ä", 500), &opaque{}
	circle.cause = circle
	for want, err := range map[string]error{
		"read: EOF":                          fmt.Errorf("read: %w", io.EOF),
		"fetch failed: EOF":                  &opaque{io.EOF},
		"fetch failed":                       circle,
		"a; b":                               errors.Join(errors.New("a"), errors.New("b")),
		"bad ":                               errors.New("bad \xff"),
		long[:200]:                           errors.New(long),
		strings.Repeat("ä", 96) + "...: EOF": fmt.Errorf("%s: %w", long, io.EOF),
	} {
		assert.Equal(t, strings.TrimSpace(want), strings.TrimSpace(Reason(err)))
		assert.NotEmpty(t, Detail(err, nil))
	}
}

func handler() {}

func TestADetailHasEveryCauseAndTheHandler(t *testing.T) {
	err := &opaque{errors.Join(io.EOF, &fs.PathError{Op: "open", Path: "x", Err: fs.ErrNotExist})}
	causes, place, _ := strings.Cut(Detail(err, handler), "\n\n")
	assert.Equal(t, `*failure.opaque: fetch failed
caused by *errors.joinError: EOF
open x: file does not exist
  caused by *errors.errorString: EOF
  caused by *fs.PathError: open x: file does not exist
  caused by *errors.errorString: file does not exist`, causes)
	assert.Regexp(t, `^returned by \S+/failure.handler\n\t\S+/failure_test.go:\d+$`, place)
	assert.Regexp(t, `returned by \S+\(\*opaque\).Unwrap$`, Detail(io.EOF, err.Unwrap))
}

func crash() (err error) {
	defer func() { err = Crashed("handler", recover()) }()
	panic("boom")
}

func TestEqualCrashesHaveEqualStacks(t *testing.T) {
	details := make(chan string)
	for range 2 {
		go func() { details <- Detail(fmt.Errorf("job: %w", crash()), handler) }()
	}
	first := <-details
	assert.Equal(t, first, <-details)
	assert.Regexp(t, `job: panic: boom\n.*panic: boom\n\n\S+/failure.crash\n\t\S+/failure_test.go:\d+\n`, first)
	assert.NotContains(t, first, "returned by")
}

func TestALongDetailKeepsBothEnds(t *testing.T) {
	detail := Cut("first" + strings.Repeat("ä", 100_000) + "last.")
	require.InDelta(t, MaxDetailBytes-2, len(detail), 2)
	assert.True(t, utf8.ValidString(detail))
	assert.Regexp(t, `^firstä+\n\.\.\.\nä+last\.$`, detail)
	assert.Contains(t, Detail(errors.New(strings.Repeat("x", 1<<20)), handler), "failure_test.go")
}
