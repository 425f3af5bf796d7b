// Package jsonfault says where a text stops being JSON, and why, for the people who have written that text.
//
// The words never quote the text, so they are safe in a refusal, a log or a terminal.
package jsonfault

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// Find describes the first fault of a text's syntax, as in "line 1, column 9: a comma is missing". Lines and columns
// count from 1, and columns count characters. The result is empty if the text is one JSON value.
func Find(text []byte) string {
	// The decoder checks the whole syntax before it builds anything, and an empty struct takes nothing.
	fault, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, &struct{}{}))
	if !ok {
		return ""
	}
	at, why := len(text), "the text ends too early, perhaps without a closing bracket or quote"
	if !strings.HasPrefix(fault.Error(), "unexpected end") {
		at = max(int(fault.Offset)-1, 0)
		why = cause(text[:at], text[at:], fault.Error())
	}
	line := text[bytes.LastIndexByte(text[:at], '\n')+1 : at]
	return fmt.Sprintf("line %d, column %d: %s", 1+bytes.Count(text[:at], []byte{'\n'}), 1+utf8.RuneCount(line), why)
}

// cause names the likely mistake at the first byte of rest. Package json has no codes, so its words tell the context.
func cause(before, rest []byte, words string) string {
	begins := func(chars string) bool { return bytes.IndexAny(rest[:min(1, len(rest))], chars) == 0 }
	switch {
	case strings.HasSuffix(words, "in string literal"):
		return "a string lacks its closing quote, or has a line end or control character without an escape"
	case strings.HasSuffix(words, "escape code") || strings.HasSuffix(words, "character escape"):
		return "a backslash begins no valid escape"
	case strings.HasSuffix(words, "exceeded max depth"):
		return "the values are nested too deep"
	case strings.HasSuffix(words, "after top-level value"):
		return "more text follows the value"
	case begins("}]") && bytes.HasSuffix(bytes.TrimSpace(before), []byte{','}):
		return "a comma stands before the closing bracket"
	case begins("/#"):
		return "JSON has no comments"
	case bytes.HasPrefix(rest, []byte("\uFEFF")):
		return "JSON has no byte order mark"
	case strings.HasSuffix(words, "object key string"):
		return "a name in double quotes is expected"
	case strings.HasSuffix(words, "after object key"):
		return "a colon is expected"
	case strings.HasSuffix(words, "key:value pair") || strings.HasSuffix(words, "array element"):
		return "a comma or the closing bracket is expected"
	case strings.Contains(words, "numeric literal"):
		return "the number is not valid"
	}
	return "a value is expected, and a string needs double quotes"
}
