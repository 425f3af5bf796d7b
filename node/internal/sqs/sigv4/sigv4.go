// Package sigv4 checks AWS Signature Version 4 for the service "sqs", in a header or in a presigned URL.
//
// AWS's libraries only sign, and choose the signed headers themselves. A server must follow the client's choice.
package sigv4

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	algorithm  = "AWS4-HMAC-SHA256"
	timeLayout = "20060102T150405Z"
	// MaxSkew is how far the client's clock may be from the host's.
	MaxSkew = 15 * time.Minute
	// maxExpires bounds the life of a presigned URL.
	maxExpires = 7 * 24 * time.Hour
)

// ErrMismatch says that a request was signed with another secret, or was changed on its way.
var ErrMismatch = errors.New("the signature does not match: check the secret access key, " +
	"and that no proxy changes the Host header, the path or the body")

// Signature is what a request claims. The errors of its methods repeat nothing of the request.
type Signature struct {
	AccessKeyID string
	Region      string
	Service     string

	request *http.Request
	scope   []string // day, region, service, terminator
	headers string
	value   string
	date    string
	expires string // of a presigned URL
}

// Present reports whether a request claims to be signed.
func Present(r *http.Request) bool {
	return inHeader(r) || r.URL.RawQuery != "" && r.URL.Query().Has("X-Amz-Algorithm")
}

func inHeader(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("Authorization"), algorithm+" ")
}

// Of reads the claims of a request for which Present holds. Missing parts stay empty, and fail the checks.
func Of(r *http.Request) *Signature {
	s := &Signature{request: r}
	var credential string
	if inHeader(r) {
		parts := map[string]string{}
		for part := range strings.SplitSeq(r.Header.Get("Authorization")[len(algorithm):], ",") {
			name, value, _ := strings.Cut(strings.TrimSpace(part), "=")
			parts[name] = value
		}
		credential, s.headers, s.value = parts["Credential"], parts["SignedHeaders"], parts["Signature"]
		s.date = dateOf(r.Header)
	} else if q := r.URL.Query(); q.Get("X-Amz-Algorithm") == algorithm {
		credential, s.headers, s.value = q.Get("X-Amz-Credential"), q.Get("X-Amz-SignedHeaders"), q.Get(signatureKey)
		s.date, s.expires = q.Get("X-Amz-Date"), q.Get("X-Amz-Expires")
	}
	if parts := strings.Split(credential, "/"); len(parts) == 5 {
		s.AccessKeyID, s.Region, s.Service, s.scope = parts[0], parts[2], parts[3], parts[1:]
	}
	return s
}

const signatureKey = "X-Amz-Signature"

func dateOf(h http.Header) string {
	if date := h.Get("X-Amz-Date"); date != "" {
		return date
	}
	if t, err := http.ParseTime(h.Get("Date")); err == nil {
		return t.UTC().Format(timeLayout)
	}
	return h.Get("Date")
}

// CheckClaims checks all that needs neither the secret nor the body.
func (s *Signature) CheckClaims(now time.Time) error {
	signed, err := time.Parse(timeLayout, s.date)
	headers := strings.Split(s.headers, ";")
	switch {
	case err != nil:
		return errors.New("X-Amz-Date must be a time such as 20260102T150405Z")
	case s.scope == nil || s.scope[0] != s.date[:8] || s.scope[2] != "sqs" || s.scope[3] != "aws4_request":
		return errors.New("the credential must be KEY/DAY/REGION/sqs/aws4_request, with the day of X-Amz-Date")
	case !slices.Contains(headers, "host"):
		return errors.New("the header Host must be signed")
	case s.request.Header.Get("X-Amz-Target") != "" && !slices.Contains(headers, "x-amz-target"):
		return errors.New("the header X-Amz-Target must be signed")
	case !slices.IsSorted(headers) || len(slices.Compact(slices.Clone(headers))) != len(headers):
		return errors.New("the signed headers must be sorted, and each may be named once")
	}
	life := MaxSkew
	if s.expires != "" {
		seconds, err := strconv.ParseUint(s.expires, 10, 32)
		if life = time.Duration(seconds) * time.Second; err != nil || life > maxExpires {
			return fmt.Errorf("X-Amz-Expires must be at most %.0f seconds", maxExpires.Seconds())
		}
	}
	if now.Before(signed.Add(-MaxSkew)) || now.After(signed.Add(life)) {
		// SDKs correct their clock after an answer that begins so.
		return fmt.Errorf("Signature expired: %s is too far from the host's time, %s: check the clock",
			signed.Format(timeLayout), now.UTC().Format(timeLayout))
	}
	return nil
}

// Verify checks the signature of a request whose claims have passed CheckClaims.
func (s *Signature) Verify(secret string, body []byte) error {
	key := []byte("AWS4" + secret)
	for _, part := range s.scope {
		key = sign(key, part)
	}
	// AWS signs the normal form of a path. Some signers take the path as they send it.
	sent, bodyHash := s.request.URL.EscapedPath(), hash(body)
	for _, p := range slices.Compact([]string{normalPath(sent), cmp.Or(sent, "/")}) {
		text := algorithm + "\n" + s.date + "\n" + strings.Join(s.scope, "/") + "\n" + hash([]byte(s.canonical(p, bodyHash)))
		if hmac.Equal([]byte(hex.EncodeToString(sign(key, text))), []byte(s.value)) {
			return nil
		}
	}
	return ErrMismatch
}

// normalPath removes empty and dot segments, and keeps a slash at the end.
func normalPath(sent string) string {
	normal := path.Clean("/" + sent)
	if normal != "/" && strings.HasSuffix(sent, "/") {
		normal += "/"
	}
	return normal
}

// canonical always has the hash of the body as it has arrived, whatever X-Amz-Content-Sha256 says.
func (s *Signature) canonical(escapedPath, bodyHash string) string {
	r := s.request
	lines := []string{r.Method, canonicalPath(escapedPath), canonicalQuery(r.URL)}
	for name := range strings.SplitSeq(s.headers, ";") {
		lines = append(lines, name+":"+headerValue(r, name))
	}
	return strings.Join(append(lines, "", s.headers, bodyHash), "\n")
}

// canonicalPath escapes the escaped path once more, as all services but S3 do.
func canonicalPath(escaped string) string { return strings.ReplaceAll(escape(escaped), "%2F", "/") }

// canonicalQuery keeps a parameter that cannot be decoded, so that no parameter goes unsigned.
func canonicalQuery(u *url.URL) string {
	var pairs [][]string
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		if name, value, _ := strings.Cut(parameter, "="); parameter != "" && name != signatureKey {
			pairs = append(pairs, []string{escapeAnew(name), escapeAnew(value)})
		}
	}
	slices.SortFunc(pairs, slices.Compare)
	joined := make([]string, len(pairs))
	for i, pair := range pairs {
		joined[i] = strings.Join(pair, "=")
	}
	return strings.Join(joined, "&")
}

func escapeAnew(escaped string) string {
	text, err := url.QueryUnescape(escaped)
	if err != nil {
		return escaped
	}
	return escape(text)
}

func escape(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }

func headerValue(r *http.Request, name string) string {
	switch {
	case name == "host":
		return r.Host
	case name == "content-length" && r.ContentLength >= 0:
		return strconv.FormatInt(r.ContentLength, 10)
	}
	var values []string
	for _, v := range r.Header.Values(name) {
		values = append(values, strings.Join(strings.Fields(v), " "))
	}
	return strings.Join(values, ",")
}

func sign(key []byte, text string) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

func hash(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}
