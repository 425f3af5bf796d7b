package cli

import (
	"bytes"
	"io"
	"sync"
	"unicode"

	"github.com/tierq/tierq/internal/escape"
)

// isUnsafe says whether a character can command a terminal, break a line, hide, or change the order in which a line is
// shown. The two joiners stay, because some scripts and emoji are spelled with them.
func isUnsafe(r rune) bool { return escape.Hidden(r) && !unicode.Is(unicode.Join_Control, r) }

// Printable is for strings.Map, which also replaces bytes that are not UTF-8.
func Printable(r rune) rune {
	if isUnsafe(r) {
		return ' '
	}
	return r
}

// PlainText makes a text printable, but keeps its line ends and tabs.
func PlainText(text []byte) []byte {
	return bytes.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return r
		}
		return Printable(r)
	}, text)
}

// filtered passes each write through plainLines or visible.JSON. A write must not end within a character.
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

// lockedWriter lets notes and the progress line share stderr.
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
