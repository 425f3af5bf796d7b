package work

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// minSecretBytes keeps words such as "jobs" and "Bearer" in a reason.
const minSecretBytes = 8

// redact returns a response's text without what may be a secret of the request. Error pages often quote the URL or a
// header, and every consumer of the queue can read a job's history.
func redact(req *http.Request, text string) string {
	password, _ := req.URL.User.Password()
	secrets := []string{req.URL.User.Username(), password}
	separates := func(r rune) bool { return strings.ContainsRune("/?&=; ", r) }
	for _, word := range strings.FieldsFunc(req.URL.RequestURI(), separates) {
		decoded, _ := url.PathUnescape(word) // "" if the word is not encoded
		secrets = append(secrets, word, decoded)
	}
	for name, values := range req.Header {
		if !isOwnHeader(name) {
			secrets = append(secrets, strings.Fields(strings.Join(values, " "))...)
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) }) // One secret may contain another.
	for _, secret := range secrets {
		if len(secret) >= minSecretBytes {
			text = strings.ReplaceAll(text, secret, "[redacted]")
		}
	}
	return text
}
