package client

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
)

// TokenSource returns the token that a client should use now: one of the fleet's own, or a JWT.
//
// A client keeps the token. It asks before its first call, after a host has answered TOKEN_EXPIRED or AUTH_FAILED, and
// in the background when a call finds the last answer older than a minute. A client never asks twice at once, and
// pauses between two questions: 250 ms, doubled up to 4 s while the refusals go on.
//
// ctx ends after 10 s, or when the client is closed. After an error the client goes on with the token that it has. The
// error's text goes into the log and into the errors of calls. A source must not call the client that it serves.
type TokenSource func(ctx context.Context) (string, error)

// maxTokenBytes keeps a wrong path, such as that of a device, from filling the memory.
const maxTokenBytes = 64 << 10

// TokenFile returns a source that opens and reads path each time, and so follows a token that Kubernetes or an agent
// replaces. The file holds only the token; white space around the token is ignored.
func TokenFile(path string) TokenSource {
	return func(context.Context) (string, error) {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		defer f.Close()
		raw, err := io.ReadAll(io.LimitReader(f, maxTokenBytes+1))
		if err != nil {
			return "", err
		}
		token := strings.TrimSpace(strings.TrimPrefix(string(raw), "\ufeff"))
		if len(raw) > maxTokenBytes || !isToken(token) {
			return "", fmt.Errorf("%s does not hold exactly one token", path)
		}
		return token, nil
	}
}

// isToken reports whether text is one word of printable ASCII.
func isToken(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}
