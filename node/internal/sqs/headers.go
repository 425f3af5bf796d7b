package sqs

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// An attribute is a header with the attribute's name and value. The headers below hold the rest of an SQS message. No
// attribute can have their names. They are stored with messages; do not rename.
const (
	// markHeader is empty, and marks a message that SQS has sent. It must be the first header.
	markHeader  = queue.SQSHeader
	dedupHeader = "sqs:dedup-id"
	traceHeader = "sqs:trace"
	// typePrefix and an attribute's name hold its DataType, unless that is "String".
	typePrefix = "sqs:type:"
)

const (
	maxAttributes     = 10
	maxAttributeRunes = 256
	traceAttribute    = "AWSTraceHeader"
	maxTraceBytes     = 4096
)

// reservedPrefixes begin no attribute's name, in any case. Hosts write the last two on dead letters.
var reservedPrefixes = []string{"aws.", "amazon.", "tierq-dead-", "tierq-first-"}

var numberPattern = regexp.MustCompile(`^[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?$`)

func isAttributeName(name string) bool {
	foreign := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' && r != '-' && r != '.'
	}
	reserved := func(p string) bool { return len(name) >= len(p) && strings.EqualFold(name[:len(p)], p) }
	return name != "" && isShortText(name, maxAttributeRunes) && !strings.ContainsFunc(name, foreign) &&
		name[0] != '.' && name[len(name)-1] != '.' && !strings.Contains(name, "..") &&
		!slices.ContainsFunc(reservedPrefixes, reserved)
}

func checkAttribute(name string, a wire.Attribute) error {
	refuse := func(must string) error {
		return wire.InvalidParameterValue.With("Message (user) attribute '%s' must %s.", wire.Clip(name), must)
	}
	base, _, _ := strings.Cut(string(a.DataType), ".")
	switch {
	case !isAttributeName(name):
		return refuse("have a name of 1 to 256 letters, digits, hyphens, underscores and single inner periods " +
			"that does not begin with " + strings.Join(reservedPrefixes, " or "))
	case base != "String" && base != "Number" && base != "Binary", !isShortText(string(a.DataType), maxAttributeRunes):
		return refuse("have a DataType of up to 256 characters that begins with String, Number or Binary")
	case a.IsBinary() && len(a.BinaryValue) == 0, !a.IsBinary() && a.StringValue == "":
		return refuse("contain a non-empty value of type '" + base + "'")
	case a.StringValue != "" && len(a.BinaryValue) > 0:
		return refuse("have either a StringValue or a BinaryValue")
	case !isText(string(a.StringValue)):
		return refuse("contain only these characters: " + textCharacters)
	case base == "Number" && !numberPattern.MatchString(string(a.StringValue)):
		return wire.InvalidParameterValue.With(
			"Can't cast the value of message (user) attribute '%s' to a number.", wire.Clip(name))
	}
	return nil
}

// headersOf checks attributes, and returns their headers.
func headersOf(attributes wire.Attributes) ([]*tierqv1.Header, error) {
	if len(attributes) > maxAttributes {
		return nil, wire.InvalidParameterValue.With(
			"Number of message attributes [%d] exceeds the allowed maximum [%d].", len(attributes), maxAttributes)
	}
	headers := []*tierqv1.Header{{Name: markHeader}}
	if len(attributes) == 0 {
		return headers, nil
	}
	for _, name := range slices.Sorted(maps.Keys(attributes)) {
		a := attributes[name]
		if err := checkAttribute(name, a); err != nil {
			return nil, err
		}
		headers = append(headers, &tierqv1.Header{Name: name, Value: a.Value()})
		if a.DataType != "String" {
			headers = append(headers, &tierqv1.Header{Name: typePrefix + name, Value: []byte(a.DataType)})
		}
	}
	return headers, nil
}

// headerList is the headers of a stored message.
type headerList []*tierqv1.Header

// get returns the value of the first header with a name, or "".
func (l headerList) get(name string) string {
	value, _ := l.lookUp(name)
	return value
}

func (l headerList) lookUp(name string) (string, bool) {
	for _, h := range l {
		if h.GetName() == name {
			return string(h.GetValue()), true
		}
	}
	return "", false
}

// attributes returns the wanted headers that SQS can express. Native clients set headers without a type, or with any.
func (l headerList) attributes(wanted func(name string) bool) (out wire.Attributes) {
	for _, h := range l {
		name := h.GetName()
		if _, repeated := out[name]; repeated || len(h.GetValue()) == 0 || !wanted(name) || !isAttributeName(name) {
			continue
		}
		if out == nil {
			out = wire.Attributes{}
		}
		for _, dataType := range []string{l.get(typePrefix + name), "String", "Binary"} {
			if a := attributeOf(dataType, h.GetValue()); dataType != "" && checkAttribute(name, a) == nil {
				out[name] = a
				break
			}
		}
	}
	return out
}

func attributeOf(dataType string, value []byte) wire.Attribute {
	a := wire.Attribute{DataType: wire.Text(dataType)}
	if a.IsBinary() {
		a.BinaryValue = value
	} else {
		a.StringValue = wire.Text(value)
	}
	return a
}
