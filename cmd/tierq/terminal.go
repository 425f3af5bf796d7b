package main

import (
	"bytes"
	"io"
	"unicode"

	"github.com/tierq/tierq/internal/escape"
)

// steers says whether a character can command a terminal, break a line, hide, or change the order in which a line is
// shown. The two joiners stay, because some scripts and emoji are spelled with them.
func steers(r rune) bool { return escape.Hidden(r) && !unicode.Is(unicode.Join_Control, r) }

// printable is for strings.Map, which also replaces bytes that are not UTF-8.
func printable(r rune) rune {
	if steers(r) {
		return ' '
	}
	return r
}

// plainLines makes a text printable, but keeps its line ends and tabs.
func plainLines(text []byte) []byte {
	return bytes.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return r
		}
		return printable(r)
	}, text)
}

// filtered passes each write through plainLines or visible.JSON. A write must not end within a character.
type filtered struct {
	w      io.Writer
	filter func([]byte) []byte
}

// plainWriter returns a writer that passes text through PlainText on its way to w. A write must not end in the middle
// of a character.
func plainWriter(w io.Writer) io.Writer { return filtered{w, plainLines} }

// jsonWriter returns a writer that escapes invisible and control characters in JSON on its way to w. A write must not
// end in the middle of a character.
func jsonWriter(w io.Writer) io.Writer { return filtered{w, escape.JSON} }

func (f filtered) Write(p []byte) (int, error) {
	if _, err := f.w.Write(f.filter(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}
