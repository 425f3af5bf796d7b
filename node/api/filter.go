package api

import (
	"context"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// SearchFunc reads the stored messages of a partition that a filter matches, on any replica.
type SearchFunc func(ctx context.Context, queue string, p Partition, s queue.Search) (queue.Found, error)

type removesFilterKey struct{}

// WithFilterRemoved is WithLimitsRemoved for the filter.
func WithFilterRemoved(ctx context.Context) context.Context {
	return context.WithValue(ctx, removesFilterKey{}, true)
}

// RemovesFilter says whether ctx comes from WithFilterRemoved.
func RemovesFilter(ctx context.Context) bool { return ctx.Value(removesFilterKey{}) != nil }

// filterOf takes a filter that is valid.
func filterOf(f *tierqv1.Filter) queue.Filter {
	parsed := f.Parsed()
	clauses := make(queue.FilterClauses, len(parsed))
	for i, clause := range parsed {
		for _, t := range clause.GetTerms() {
			clauses[i] = append(clauses[i], queue.FilterTerm{
				Header: t.GetHeader(), Not: t.GetNot(), Values: t.GetValues(), Prefixes: t.GetPrefixes(),
			})
		}
	}
	return clauses.Encode()
}

// ProtoFilter returns a stored filter as the API has it, or nil for none.
func ProtoFilter(f queue.Filter) *tierqv1.Filter {
	clauses, _ := f.Clauses() // Apply has checked it.
	if len(clauses) == 0 {
		return nil
	}
	out := &tierqv1.Filter{}
	for _, terms := range clauses {
		clause := &tierqv1.FilterClause{}
		for _, t := range terms {
			clause.Terms = append(clause.Terms, &tierqv1.FilterTerm{
				Header: t.Header, Key: t.Header == "", Not: t.Not, Values: t.Values, Prefixes: t.Prefixes,
			})
		}
		out.Clauses = append(out.Clauses, clause)
	}
	return out
}

// checkSearch checks the filter of a browse.
func (s *Server) checkSearch(m *tierqv1.BrowseRequest) error {
	switch {
	case m.GetFilter() == nil && m.GetCount():
		return code.New(code.InvalidArgument, "count needs a filter: an empty one matches every message")
	case m.GetFilter() != nil && s.search == nil:
		return code.New(code.InvalidArgument, "filter: this server cannot search: leave the filter out")
	}
	return m.GetFilter().Validate()
}

// browseHere reads one page of a partition at this host.
func (s *Server) browseHere(ctx context.Context, m *tierqv1.BrowseRequest, r Browse) (f queue.Found, err error) {
	if m.GetFilter() == nil && (!m.GetWithHistory() || s.search == nil) {
		f.Messages, f.Next, err = s.backend.Browse(ctx, r)
		return f, err
	}
	if m.GetCount() {
		r.Limit = 0
	}
	return s.search(ctx, r.Queue, r.Partition, queue.Search{
		From: r.From, Filter: filterOf(m.GetFilter()), Limit: r.Limit, MaxBytes: r.MaxBytes, Count: m.GetCount(),
		WithHistory: m.GetWithHistory(),
	})
}
