package apierror

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxTextBytes bounds the text of a refusal.
const maxTextBytes = 1000

// PlainText makes a refusal's text one short line of printable characters. A long text loses its middle, because the
// beginning names the field and the end names the fix.
func PlainText(text string) string {
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) || r == utf8.RuneError {
			return '?'
		}
		return r
	}, strings.ReplaceAll(text, "\n", "; ")) // errors.Join puts each problem on a line
	if len(text) <= maxTextBytes {
		return text
	}
	const gap = " ... "
	const half = (maxTextBytes - len(gap)) / 2
	return strings.ToValidUTF8(text[:half]+gap+text[len(text)-half:], "")
}
