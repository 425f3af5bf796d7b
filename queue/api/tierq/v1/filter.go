package tierqv1

import (
	"bytes"
	"slices"
	"unicode/utf8"

	"github.com/tierq/tierq/queue/code"
)

// Bounds of a Filter.
const (
	MaxFilterClauses = 16
	MaxFilterTerms   = 8 // of a clause
	// MaxFilterBytes bounds the names and values, each with one byte more.
	MaxFilterBytes = 4 << 10
	// MaxFilterText bounds a clause as text, which may have backslashes and blanks.
	MaxFilterText = 4 * MaxFilterBytes
)

// IsEmpty says whether the filter takes every message. x may be nil.
func (x *Filter) IsEmpty() bool { return len(x.Parsed()) == 0 }

// Parsed returns the clauses of a valid filter, which may have them as text. x may be nil.
func (x *Filter) Parsed() []*FilterClause {
	if len(x.GetText()) > 0 {
		x, _ = ParseFilter(x.Text...)
	}
	return x.GetClauses()
}

// Validate refuses a filter that a host would refuse, with a *code.Error that names the part. x may be nil.
func (x *Filter) Validate() error {
	refuse := func(format string, args ...any) error { return code.New(code.InvalidArgument, format, args...) }
	const example = `, such as {"header": "type", "values": ["refund"], "prefixes": ["order."]}`
	switch n := max(len(x.GetClauses()), len(x.GetText())); {
	case n > MaxFilterClauses:
		return refuse("filter: %d clauses, at most %d are allowed: give a term several values", n, MaxFilterClauses)
	case len(x.GetText()) > 0 && len(x.GetClauses()) > 0:
		return refuse("filter: set either clauses or text")
	case len(x.GetText()) > 0:
		_, err := ParseFilter(x.Text...)
		return err
	}
	size := 0
	for i, clause := range x.GetClauses() {
		if n := len(clause.GetTerms()); n == 0 || n > MaxFilterTerms {
			return refuse("filter.clauses[%d]: %d terms: use 1 to %d"+example, i, n, MaxFilterTerms)
		}
		for j, term := range clause.GetTerms() {
			texts := slices.Concat([]string{term.GetHeader()}, term.GetValues(), term.GetPrefixes())
			switch {
			case (term.GetHeader() != "") == term.GetKey():
				return refuse("filter.clauses[%d].terms[%d]: set either header or key"+example, i, j)
			case len(texts) == 1:
				return refuse("filter.clauses[%d].terms[%d]: give a value or a prefix"+example, i, j)
			case slices.ContainsFunc(texts, func(text string) bool { return !utf8.ValidString(text) }):
				return refuse("filter.clauses[%d].terms[%d]: not UTF-8: use text", i, j)
			}
			for _, text := range texts {
				size += len(text) + 1
			}
		}
	}
	if size > MaxFilterBytes {
		return refuse("filter: %d bytes, at most %d are allowed: use prefixes, or a second group", size, MaxFilterBytes)
	}
	return nil
}

// Matches says whether a group with the filter would get a message. x may be nil.
func (x *Filter) Matches(key []byte, headers []*Header) bool {
	fails := func(term *FilterTerm) bool {
		if term.GetKey() {
			return (len(key) > 0 && term.takes(key)) == term.GetNot()
		}
		has := func(h *Header) bool { return h.GetName() == term.GetHeader() && term.takes(h.GetValue()) }
		return slices.ContainsFunc(headers, has) == term.GetNot()
	}
	return x.IsEmpty() || slices.ContainsFunc(x.Parsed(), func(clause *FilterClause) bool {
		return !slices.ContainsFunc(clause.GetTerms(), fails)
	})
}

func (x *FilterTerm) takes(value []byte) bool {
	return slices.Contains(x.GetValues(), string(value)) ||
		slices.ContainsFunc(x.GetPrefixes(), func(prefix string) bool { return bytes.HasPrefix(value, []byte(prefix)) })
}
