package sqs

import (
	"strings"
	"unicode/utf8"
)

const (
	maxShortName = 80
	maxIDBytes   = 128

	textCharacters = "#x9 | #xA | #xD | #x20 to #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF"
)

// isText reports whether a text is UTF-8 with only the characters of XML 1.0, as SQS demands of bodies and strings.
func isText(text string) bool {
	for i := 0; i < len(text); {
		if c := text[i]; c < utf8.RuneSelf {
			if c < ' ' && c != '\t' && c != '\n' && c != '\r' {
				return false
			}
			i++
			continue
		}
		r, size := utf8.DecodeRuneInString(text[i:])
		if size == 1 || r == 0xFFFE || r == 0xFFFF {
			return false
		}
		i += size
	}
	return true
}

// isShortName reports whether a text may be the id of a batch's entry, or the label of a permission.
func isShortName(text string) bool {
	return text != "" && len(text) <= maxShortName && !strings.ContainsFunc(text, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '_'
	})
}

// isID reports whether a text may be the id of a message group, of a deduplication or of a receive's attempt.
func isID(text string) bool {
	return text != "" && len(text) <= maxIDBytes &&
		!strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}
