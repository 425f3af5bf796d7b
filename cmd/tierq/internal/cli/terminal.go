package cli

import (
	"bytes"
	"io"
	"sync"
	"unicode"

	"github.com/tierq/tierq/internal/escape"
)

// isUnsafe reports whether r is unsafe to print: it could control the terminal, break the line, be invisible, or
// reorder the displayed text. The two zero-width joiners count as safe, because some writing systems and emoji need
// them.
func isUnsafe(r rune) bool { return escape.Hidden(r) && !unicode.Is(unicode.Join_Control, r) }

// Printable returns a space for a character that is unsafe to print, and otherwise r. It is meant for strings.Map,
// which also replaces invalid UTF-8.
func Printable(r rune) rune {
	if isUnsafe(r) {
		return ' '
	}
	return r
}

// PlainText replaces the characters in text that are unsafe to print by spaces. It keeps line feeds and tabs.
func PlainText(text []byte) []byte {
	return bytes.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return r
		}
		return Printable(r)
	}, text)
}

// filtered is a writer that passes each write through a filter, either PlainText or escape.JSON. A write must not end
// in the middle of a character.
type filtered struct {
	w      io.Writer
	filter func([]byte) []byte
}

// PlainWriter returns a writer that passes text through PlainText on its way to w. A write must not end in the middle
// of a character.
func PlainWriter(w io.Writer) io.Writer { return filtered{w, PlainText} }

// JSONWriter returns a writer that escapes invisible and control characters in JSON on its way to w. A write must not
// end in the middle of a character.
func JSONWriter(w io.Writer) io.Writer { return filtered{w, escape.JSON} }

func (f filtered) Write(p []byte) (int, error) {
	if _, err := f.w.Write(f.filter(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// lockedWriter serializes writes with a mutex, so that notes and the progress line can share stderr.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

// NewLockedWriter returns a writer to w that several goroutines may use at once.
func NewLockedWriter(w io.Writer) io.Writer { return &lockedWriter{w: w} }

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
