package protosize

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

var (
	separators = strings.NewReplacer("_", "", "-", "", " ", "")
	// ownUnits end the names of fields, and timeUnits are what people write in their place.
	ownUnits  = []string{"unixms", "ms", "bytes", "messages", "permille"}
	timeUnits = []string{
		"", "s", "sec", "secs", "seconds", "ms", "msec", "millis", "milliseconds", "us", "ns", "min", "mins", "minutes",
		"hours", "days", "at", "time", "unix",
	}
)

// fold removes the differences of case and separators.
func fold(name string) string { return separators.Replace(strings.ToLower(name)) }

// misses are the kinds of near misses between folded names, the closest first.
var misses = []func(given, known string) bool{strings.EqualFold, otherUnit, mistyped, cutShort}

// Resembles reports whether a name is a near miss of a known one: in case, unit or spelling.
func Resembles(given, known string) bool {
	given, known = fold(given), fold(known)
	return slices.ContainsFunc(misses, func(near func(string, string) bool) bool { return near(given, known) })
}

// similarFields returns the fields that a name is a near miss of. Only the closest kind of miss counts.
func similarFields(fields protoreflect.FieldDescriptors, name string) (similar []protoreflect.FieldDescriptor) {
	name = fold(name)
	for _, near := range misses {
		for i := range fields.Len() {
			if near(name, fold(fields.Get(i).JSONName())) {
				similar = append(similar, fields.Get(i))
			}
		}
		if similar != nil {
			break
		}
	}
	return similar
}

// similarValue returns the value of an enum that a name is a near miss of, or nil. The enum's prefix may be missing.
func similarValue(enum protoreflect.EnumDescriptor, name string) protoreflect.EnumValueDescriptor {
	prefix := fold(string(enum.Name()))
	name = strings.TrimPrefix(fold(name), prefix)
	for i := range enum.Values().Len() {
		value := enum.Values().Get(i)
		known := strings.TrimPrefix(fold(string(value.Name())), prefix)
		if name == known || mistyped(name, known) || cutShort(name, known) {
			return value
		}
	}
	return nil
}

// otherUnit reports whether given lacks the unit of known, or has another unit of time.
func otherUnit(given, known string) bool {
	for _, unit := range ownUnits {
		if stem, ok := strings.CutSuffix(known, unit); ok && stem != "" {
			rest, ok := strings.CutPrefix(given, stem)
			return ok && (rest == "" || strings.HasSuffix(unit, "ms") && slices.Contains(timeUnits, rest))
		}
	}
	return false
}

// mistyped allows one slip of the fingers, and two in a long name. Most slips turn a very short name into another word.
func mistyped(given, known string) bool {
	switch {
	case len(known) <= 3:
		return given == known+"s" || len(known) == 3 && len(given) == 3 &&
			(given == known[1:2]+known[:1]+known[2:] || given == known[:1]+known[2:]+known[1:2])
	case len(known) < 10:
		return withinSlips(given, known, 1)
	}
	return withinSlips(given, known, 2)
}

// withinSlips reports whether a becomes b by at most n changed, added, dropped or swapped letters.
func withinSlips(a, b string, n int) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	switch {
	case a == "" || b == "":
		return len(a)+len(b) <= n
	case n == 0:
		return false
	case len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] && withinSlips(a[2:], b[2:], n-1):
		return true
	}
	return withinSlips(a[1:], b[1:], n-1) || withinSlips(a[1:], b, n-1) || withinSlips(a, b[1:], n-1)
}

// cutShort reports whether given is at least two thirds of known, as "deadletterq" is of "deadletterqueue".
func cutShort(given, known string) bool {
	return len(given) >= 5 && 3*len(given) >= 2*len(known) && strings.HasPrefix(known, given)
}
