package notation

import (
	"io"

	"github.com/tierq/tierq/internal/textfile"
)

// Text returns the content of a text file without its byte order mark. UTF-16 with a mark is converted to UTF-8; other
// bytes, line ends too, stay as they are. It refuses UTF-32, and UTF-16 that ends in the middle of a character.
func Text(raw []byte) (string, error) { return textfile.Decode(raw) }

// NewTextReader is Text for a stream. It waits for more input only while all that it has read may be the start of a
// mark, so a short first line of a pipe is passed on at once.
func NewTextReader(r io.Reader) io.Reader { return textfile.NewReader(r) }

// ErrNoToken is the error for a text that has only blank lines and comments.
var ErrNoToken = textfile.ErrNoToken

// Token returns the one token in the content of a file. It decodes as Text does, and skips blank lines, spaces around
// the token, and comments, which begin with "#" at the start of a line or after a space. A token is one word of
// printable ASCII; whether a fleet knows it is not checked.
//
// An error never repeats the content, and reads well after the name of the file.
func Token(raw []byte) (string, error) { return textfile.Token(raw) }

// ReadToken returns the Token of the file at path, which may be a pipe. Every error names the file.
func ReadToken(path string) (string, error) { return textfile.ReadToken(path) }
