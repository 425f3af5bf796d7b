// Package textfile decodes text files as editors and shells save them, and reads the token in such a file.
//
// The Go client and the hosts both need it, so it imports nothing else of TierQ. node/notation publishes its functions,
// and docs/reference/notation.md describes the rules.
package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The byte order marks that editors and shells put in front of a text.
const (
	markUTF8    = "\xef\xbb\xbf"
	markUTF16LE = "\xff\xfe"
	markUTF16BE = "\xfe\xff"
	markUTF32LE = "\xff\xfe\x00\x00"
	markUTF32BE = "\x00\x00\xfe\xff"
)

// Decode returns the content of a text file without its byte order mark. UTF-16 with a mark is converted to UTF-8;
// other bytes, including line ends, stay as they are. It refuses UTF-32, and UTF-16 that ends in mid-character.
func Decode(raw []byte) (string, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(raw)))
	return string(text), err
}

// NewReader is Decode for a stream. It waits for more input only while all that it has read may be the start of a
// mark, so a short first line of a pipe is passed on at once.
func NewReader(r io.Reader) io.Reader { return &textReader{raw: bufio.NewReader(r)} }

type textReader struct {
	raw  *bufio.Reader
	text io.Reader // nil until the first Read
}

func (t *textReader) Read(p []byte) (int, error) {
	if t.text == nil {
		text, err := t.open()
		if err != nil {
			return 0, err
		}
		t.text = text
	}
	return t.text.Read(p)
}

func (t *textReader) open() (io.Reader, error) {
	for _, mark := range []string{markUTF32LE, markUTF32BE, markUTF16LE, markUTF16BE, markUTF8} {
		switch found, err := t.beginsWith(mark); {
		case err != nil:
			return nil, err
		case !found:
		case mark == markUTF8:
			_, err = t.raw.Discard(len(mark))
			return t.raw, err
		case mark == markUTF16LE || mark == markUTF16BE:
			decoder := unicode.UTF16(unicode.BigEndian, unicode.ExpectBOM).NewDecoder()
			return transform.NewReader(&evenReader{r: t.raw}, decoder), nil
		default:
			return nil, errors.New("the text is UTF-32: save it as UTF-8")
		}
	}
	return t.raw, nil
}

// beginsWith reports whether the input starts with mark. It peeks at one byte at a time and stops at the first
// mismatch, so that it never blocks on bytes that it does not need.
func (t *textReader) beginsWith(mark string) (bool, error) {
	for n := 1; n <= len(mark); n++ {
		head, err := t.raw.Peek(n)
		if err != nil && err != io.EOF {
			return false, err
		}
		if len(head) < n || !strings.HasPrefix(mark, string(head)) {
			return false, nil
		}
	}
	return true, nil
}

// evenReader fails at the end of an odd number of bytes, for which the decoder would silently write U+FFFD.
type evenReader struct {
	r   io.Reader
	odd bool
}

func (e *evenReader) Read(p []byte) (int, error) {
	n, err := e.r.Read(p)
	e.odd = e.odd != (n%2 == 1)
	if err == io.EOF && e.odd {
		err = errors.New("the text begins as UTF-16 but ends in the middle of a character: save it as UTF-8")
	}
	return n, err
}
