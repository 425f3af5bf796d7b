package usermodel

import (
	"slices"
	"strings"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The rules of docs/use/filters.md.

const typeHeader = "type"

// choice is a filter, with its meaning written out. The zero value takes every message.
type choice struct {
	clause string
	takes  func(*message) bool
}

var choices = []choice{
	{"type=refund", func(m *message) bool { return m.kind == "refund" }},
	{"type=order.*", func(m *message) bool { return strings.HasPrefix(m.kind, "order.") }},
	{"type!=order.new|refund", func(m *message) bool { return m.kind != "order.new" && m.kind != "refund" }},
	{"type=*,$key!=a", func(m *message) bool { return m.kind != "" && m.key != "a" }},
}

func (c choice) filter() *pb.Filter {
	if c.takes == nil {
		return &pb.Filter{}
	}
	f, _ := pb.ParseFilter(c.clause)
	return f
}

func (c choice) matches(m *message) bool { return c.takes == nil || c.takes(m) }

func (g *group) takes(m *message) bool {
	return m.only == g || g.choice.matches(m) || g.next != nil && g.next.matches(m)
}

func (s *story) randomChoice() choice {
	if !s.filters || !s.broad && s.oneIn(4) {
		return choice{}
	}
	return pick(s.random, choices...)
}

func (s *story) randomHeaders() []*pb.Header {
	kind := pick(s.random, "", "refund", "order.new", "order.paid")
	if !s.filters || kind == "" {
		return nil
	}
	return []*pb.Header{{Name: typeHeader, Value: []byte(kind)}}
}

func headerOf(headers []*pb.Header, name string) string {
	if at := slices.IndexFunc(headers, func(h *pb.Header) bool { return h.Name == name }); at >= 0 {
		return string(headers[at].Value)
	}
	return ""
}

// changeFilter gives a group another filter, which holds for later messages. So no debt changes.
func (s *story) changeFilter() error {
	g, next := s.anyGroup(), s.randomChoice()
	if g == nil || g.name == defaultGroup || !s.filters {
		return nil
	}
	return s.setFilter(g, next)
}

func (s *story) setFilter(g *group, next choice) error {
	s.note("filter of %q: %q", g.name, next.clause)
	if _, err := s.configureGroup(g, func(c *pb.GroupConfig) { c.Filter = next.filter() }); err != nil {
		return err
	}
	g.choice = next
	return nil
}
