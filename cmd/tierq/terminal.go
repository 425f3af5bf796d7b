package main

import (
	"bytes"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// steers says whether a character can command a terminal, break a line, or change the order in which a line is shown.
func steers(r rune) bool {
	return unicode.IsControl(r) || r >= utf8.RuneSelf && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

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

// plainJSON escapes the steering characters that encoding/json leaves in strings. The value stays the same.
func plainJSON(text []byte) []byte {
	left := func(r rune) bool { return r >= 0x7f && steers(r) }
	if !bytes.ContainsFunc(text, left) {
		return text
	}
	var out []byte
	for _, r := range string(text) {
		if left(r) {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return out
}

// filtered passes each write through plainLines or plainJSON. A write must not end within a character.
type filtered struct {
	w      io.Writer
	filter func([]byte) []byte
}

func (f filtered) Write(p []byte) (int, error) {
	if _, err := f.w.Write(f.filter(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}
