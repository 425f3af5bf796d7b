package textfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// maxTokenFileBytes keeps a wrong path, such as that of a device, from filling the memory.
const maxTokenFileBytes = 64 << 10

// ErrNoToken is the error for a text that has only blank lines and comments.
var ErrNoToken = errors.New("holds no token")

// Token returns the one token in the content of a file. It calls Decode, and then skips blank lines, spaces around
// the token, and comments, which begin with "#" at the start of a line or after a space. A token is one word of
// printable ASCII; whether a fleet knows it is not checked.
//
// An error never repeats the content, and reads well after the name of the file.
func Token(raw []byte) (string, error) {
	if len(raw) > maxTokenFileBytes {
		return "", fmt.Errorf("is larger than %dKiB, so it is not a token file", maxTokenFileBytes>>10)
	}
	text, err := Decode(raw)
	if err != nil {
		return "", fmt.Errorf("cannot be read: %w", err)
	}
	token := ""
	for i, line := range strings.Split(lineEnds.Replace(text), "\n") {
		for _, word := range strings.Fields(line) {
			if word[0] == '#' {
				break
			}
			switch {
			case strings.ContainsFunc(word, func(r rune) bool { return r <= ' ' || r > '~' }):
				return "", fmt.Errorf("has a character in line %d that no token has: save only the token, as UTF-8", i+1)
			case token != "":
				return "", fmt.Errorf("has a second word in line %d: keep only the token, and begin comments with #", i+1)
			}
			token = word
		}
	}
	if token == "" {
		return "", ErrNoToken
	}
	return token, nil
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// ReadToken returns the Token of the file at path, which may be a pipe. Every error names the file.
func ReadToken(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, maxTokenFileBytes+1))
	if err != nil {
		return "", err
	}
	token, err := Token(raw)
	if err != nil {
		return "", fmt.Errorf("%s %w", path, err)
	}
	return token, nil
}
