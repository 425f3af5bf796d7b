package wire

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/tierq/tierq/internal/jsonfault"
)

// DecodeJSON reads the body of a JSON request. The error is a *Fault.
func DecodeJSON(action string, body []byte) (*Request, error) {
	r := &Request{Action: action}
	if len(bytes.TrimSpace(body)) == 0 {
		return r, nil
	}
	if countValues(body) > MaxValues {
		return nil, tooManyValues()
	}
	err := json.Unmarshal(body, r)
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && mismatch.Field != "" {
		return nil, Serialization.With("The member %s has the wrong type or is out of range.",
			Clip(strings.TrimPrefix(mismatch.Field, "Entry.")))
	}
	if _, broken := errors.AsType[*json.SyntaxError](err); broken {
		return nil, Serialization.With("The body is not JSON at %s.", jsonfault.Find(body))
	}
	if err != nil {
		return nil, Serialization.With("The body is not a JSON object of this action, with binary values in base64.")
	}
	return r, nil
}

func tooManyValues() *Fault {
	return Serialization.With("The request has more than %d values: send fewer.", MaxValues)
}

// countValues counts the places outside strings at which a value may begin.
func countValues(body []byte) (n int) {
	for i := 0; i < len(body); i++ {
		switch body[i] {
		case ',', '[', '{':
			n++
		case '"':
			for i++; i < len(body) && body[i] != '"'; i++ {
				if body[i] == '\\' {
					i++
				}
			}
		}
	}
	return n
}

// UnmarshalJSON keeps a fault of the text visible. encoding/json would put U+FFFD in its place, and the message would
// be stored with another body than the client has sent.
func (t *Text) UnmarshalJSON(quoted []byte) error {
	switch {
	case string(quoted) == "null":
		return nil
	case len(quoted) < 2 || quoted[0] != '"':
		return &json.UnmarshalTypeError{Value: "value", Type: reflect.TypeFor[string]()}
	case bytes.IndexByte(quoted, '\\') < 0:
		*t = Text(quoted[1 : len(quoted)-1])
		return nil
	}
	err := json.Unmarshal(quoted, (*string)(t))
	if !utf8.Valid(quoted) || hasLoneSurrogate(quoted) {
		*t += "\xff"
	}
	return err
}

// UnmarshalJSON drops a fraction. JavaScript's SDK sends a computed number of seconds as it is.
func (n *Integer) UnmarshalJSON(text []byte) error {
	whole, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		f, err := strconv.ParseFloat(string(text), 64)
		if err != nil || math.Abs(f) > 1<<53 {
			return &json.UnmarshalTypeError{Value: "value", Type: reflect.TypeFor[int64]()}
		}
		whole = int64(math.Floor(f))
	}
	*n = Integer(whole)
	return nil
}

// hasLoneSurrogate reads a valid JSON string.
func hasLoneSurrogate(quoted []byte) bool {
	for {
		i := bytes.IndexByte(quoted, '\\')
		if i < 0 {
			return false
		}
		quoted = quoted[i:]
		switch first := escapedRune(quoted); {
		case !utf16.IsSurrogate(first):
			quoted = quoted[2:]
		case utf16.DecodeRune(first, escapedRune(quoted[escapeBytes:])) == unicode.ReplacementChar:
			return true
		default:
			quoted = quoted[2*escapeBytes:]
		}
	}
}

const escapeBytes = len(`\u0000`)

// escapedRune returns the value of a \u escape at the start of text, or 0.
func escapedRune(text []byte) rune {
	if len(text) < escapeBytes || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	r, _ := strconv.ParseUint(string(text[2:escapeBytes]), 16, 16)
	return rune(r)
}
