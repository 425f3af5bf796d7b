package admission

import (
	"errors"
	"net/http"
	"regexp"
	"strings"

	"github.com/tierq/tierq/queue/code"
)

// The prefix of an enveloped message is one byte of flags and a big-endian length of four bytes.
const (
	prefixBytes    = 5
	flagCompressed = 1
)

// ErrCompression is the cause of a refusal for an unknown compression. The protocols call that "unimplemented".
var ErrCompression = errors.New("unknown compression")

// format is how a request's messages are encoded. Only unary calls of the Connect protocol have no envelopes.
type format struct{ enveloped, json, gzip bool }

// headerRule checks a header that Connect would quote in a refusal without a code.
type headerRule struct {
	name  string
	valid *regexp.Regexp
	fix   string
	cause error
}

func compressionRule(name string) headerRule {
	return headerRule{name, regexp.MustCompile(`^(gzip|identity)$`), "use gzip or identity", ErrCompression}
}

var (
	connectTimeout = headerRule{"Connect-Timeout-Ms", regexp.MustCompile(`^[+\d]\d{1,9}$|^\d$`), "use 1 to 10 digits", nil}
	connectVersion = headerRule{"Connect-Protocol-Version", regexp.MustCompile(`^1$`), "use 1", nil}
	grpcTimeout    = headerRule{"Grpc-Timeout", regexp.MustCompile(`^\+?0*\d{1,8}[HMSmun]$`),
		"use 1 to 8 digits and a unit", nil}

	// The first rule of each protocol is that of the compression.
	unaryRules  = []headerRule{compressionRule("Content-Encoding"), connectTimeout, connectVersion}
	streamRules = []headerRule{compressionRule("Connect-Content-Encoding"), connectTimeout, connectVersion}
	grpcRules   = []headerRule{compressionRule("Grpc-Encoding"), grpcTimeout}
)

// formatOf reads the headers of r, and removes the invalid ones and that of the compression. Connect refuses unknown
// content types itself.
func formatOf(r *http.Request) (f format, err error) {
	media, _, _ := strings.Cut(strings.ToLower(r.Header.Get("Content-Type")), ";")
	rules := unaryRules
	switch {
	case strings.Contains(media, "/grpc"):
		f.enveloped, rules = true, grpcRules
	case strings.Contains(media, "/connect+"):
		f.enveloped, rules = true, streamRules
	}
	f.json = strings.Contains(media, "json")
	f.gzip = r.Header.Get(rules[0].name) == "gzip"
	remove := func(name string) {
		r.Header = r.Header.Clone()
		r.Header.Del(name)
	}
	for _, rule := range rules {
		if v := r.Header.Get(rule.name); v != "" && !rule.valid.MatchString(v) {
			e := code.New(code.InvalidArgument, "header %s: %s", rule.name, rule.fix)
			e.Cause, err = rule.cause, e
			remove(rule.name)
		}
	}
	if f.gzip {
		remove(rules[0].name)
	}
	return f, err
}

// emptyMessage returns a body that holds one message without fields.
func (f format) emptyMessage() string {
	switch {
	case f.enveloped:
		return "\x00\x00\x00\x00\x00"
	case f.json:
		return "{}"
	}
	return ""
}
