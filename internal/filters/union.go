// Package filters compares and joins the filters of groups, and finds likely mistakes in them. All filters must be
// valid. A nil or empty filter matches every message.
package filters

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

type (
	clause = tierqv1.FilterClause
	term   = tierqv1.FilterTerm
)

// Covers reports whether wide matches every message that narrow matches. True is certain. False is not, because a
// clause is compared with one other clause at a time.
func Covers(wide, narrow *tierqv1.Filter) bool {
	if wide.IsEmpty() || narrow.IsEmpty() {
		return wide.IsEmpty()
	}
	clauses := wide.Parsed()
	return all(narrow.Parsed(), func(c *clause) bool { return anyCovers(clauses, c) })
}

// Union returns a filter that matches exactly the messages that a or b matches, and that Covers both. The result may
// exceed the bounds of a filter, which its Validate tells. It shares memory with a and b.
func Union(a, b *tierqv1.Filter) *tierqv1.Filter {
	switch {
	case Covers(a, b):
		return a
	case Covers(b, a):
		return b
	}
	clauses := slices.Clone(a.Parsed())
	for _, c := range b.Parsed() {
		if anyCovers(clauses, c) {
			continue
		}
		for _, other := range clauses {
			c = absorb(c, other)
		}
		clauses = append(slices.DeleteFunc(clauses, func(other *clause) bool { return covers(c, other) }), c)
	}
	return &tierqv1.Filter{Clauses: clauses}
}

// absorb returns one clause for both if they differ only in the values of one term, and otherwise c.
func absorb(c, other *clause) *clause {
	mine, theirs := termsBeside(c, other), termsBeside(other, c)
	if len(mine) != 1 || len(theirs) != 1 || mine[0].Not || !alike(mine[0], theirs[0]) {
		return c
	}
	both := proto.CloneOf(mine[0])
	both.Values, both.Prefixes = join(theirs[0].Values, both.Values), join(theirs[0].Prefixes, both.Prefixes)
	terms := slices.Clone(c.Terms)
	terms[slices.Index(terms, mine[0])] = both
	return &clause{Terms: terms}
}

// termsBeside returns the terms of c that other lacks.
func termsBeside(c, other *clause) []*term {
	return slices.DeleteFunc(slices.Clone(c.Terms), func(t *term) bool {
		return slices.ContainsFunc(other.Terms, func(u *term) bool { return implies(t, u) && implies(u, t) })
	})
}

func join(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

func anyCovers(wide []*clause, narrow *clause) bool {
	return slices.ContainsFunc(wide, func(c *clause) bool { return covers(c, narrow) })
}

func covers(wide, narrow *clause) bool {
	return all(wide.Terms, func(w *term) bool {
		return slices.ContainsFunc(narrow.Terms, func(n *term) bool { return implies(n, w) })
	})
}

func alike(a, b *term) bool { return a.Header == b.Header && a.Not == b.Not }

// implies reports whether b holds for every message for which a holds.
func implies(a, b *term) bool {
	if a.Not {
		a, b = b, a
	}
	prefixed := func(text string) bool {
		return slices.ContainsFunc(b.Prefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
	}
	return alike(a, b) && all(a.Prefixes, prefixed) &&
		all(a.Values, func(value string) bool { return slices.Contains(b.Values, value) || prefixed(value) })
}

func all[T any](list []T, holds func(T) bool) bool {
	return !slices.ContainsFunc(list, func(item T) bool { return !holds(item) })
}
