// Package escape escapes invisible and bidirectional characters in JSON and YAML. Such characters in a user's text
// could hide or reorder the surrounding output. Escaping does not change a value, so a parser reads the original text.
package escape

import (
	"bytes"
	"fmt"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Hidden reports whether r is a control character, a separator of lines, a format character such as U+202E, or another
// character without a shape. Variation selectors count as visible, because they choose the shape of an emoji.
func Hidden(r rune) bool {
	if r < utf8.RuneSelf {
		return unicode.IsControl(r)
	}
	return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp, unicode.Other_Default_Ignorable_Code_Point)
}

// NeedsEscape reports whether r is hidden, and yet an encoder of JSON or YAML may write r as it is.
func NeedsEscape(r rune) bool { return r >= 0x7f && Hidden(r) }

// JSON escapes the hidden characters in the strings of encoded JSON. It returns text itself if there are none.
func JSON(text []byte) []byte {
	return escape(text, func(out []byte, r rune) []byte {
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
		return out
	})
}

// YAML is JSON for encoded YAML. Every scalar with a character that NeedsEscape must be in double quotes.
func YAML(text []byte) []byte {
	return escape(text, func(out []byte, r rune) []byte {
		if r > 0xffff {
			return fmt.Appendf(out, `\U%08x`, r)
		}
		return fmt.Appendf(out, `\u%04x`, r)
	})
}

func escape(text []byte, appendEscaped func([]byte, rune) []byte) []byte {
	if !bytes.ContainsFunc(text, NeedsEscape) {
		return text
	}
	var out []byte
	for _, r := range string(text) {
		if NeedsEscape(r) {
			out = appendEscaped(out, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return out
}
