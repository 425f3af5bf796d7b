package queue

import "slices"

// Bounds of a Filter. Part of the format.
const (
	MaxFilterClauses = 16
	MaxFilterTerms   = 8       // of a clause
	maxFilterBytes   = 5 << 10 // encoded: 4 KiB of names and values, and their lengths
)

// configVersion4 is the version of a group configuration that ends with dispatch flags, limits and a filter. The filter
// is never empty.
const configVersion4 = 4

// Filter is the encoded clauses by which a group chooses its messages; the empty one takes all. Equal clauses have
// equal bytes. Apply runs filters, so their meaning is part of the format.
type Filter string

// FilterClauses match a message if any clause does, and a clause matches if all its terms do. No clauses match all.
type FilterClauses [][]FilterTerm

// FilterTerm holds if some header of its name has one of the values or begins with one of the prefixes. Bytes are
// compared.
type FilterTerm struct {
	Header           string // "": the term is about the key, which a message may lack like a header
	Not              bool   // the term holds if the rest does not
	Values, Prefixes []string
}

// Encode returns the Filter of the clauses. GroupConfig.Validate checks its bounds.
func (cs FilterClauses) Encode() Filter {
	if len(cs) == 0 {
		return ""
	}
	b := appendUint(nil, uint64(len(cs)))
	for _, clause := range cs {
		b = appendUint(b, uint64(len(clause)))
		for _, term := range clause {
			b = appendBool(appendBytes(b, term.Header), term.Not)
			for _, list := range [...][]string{term.Values, term.Prefixes} {
				b = appendUint(b, uint64(len(list)))
				for _, text := range list {
					b = appendBytes(b, text)
				}
			}
		}
	}
	return Filter(b)
}

// Clauses decodes the filter. It refuses, with ErrFormat, what is beyond a bound, and an empty clause or term.
func (f Filter) Clauses() (FilterClauses, error) {
	if f == "" {
		return nil, nil
	}
	if len(f) > maxFilterBytes {
		return nil, formatErrorf("a filter of %d bytes: at most %d are allowed", len(f), maxFilterBytes)
	}
	d := decoder{b: []byte(f)}
	cs := make(FilterClauses, d.count("clauses", MaxFilterClauses, 1))
	for i := range cs {
		cs[i] = make([]FilterTerm, d.count("terms", MaxFilterTerms, 1))
		for j := range cs[i] {
			cs[i][j] = d.filterTerm()
		}
		if len(cs[i]) == 0 {
			d.failf("a clause has no term")
		}
	}
	if len(cs) == 0 {
		d.failf("a filter without clauses is empty")
	}
	if err := d.finish(); err != nil {
		return nil, err
	}
	return cs, nil
}

func (d *decoder) filterTerm() FilterTerm {
	term := FilterTerm{Header: d.string("header", maxFilterBytes), Not: d.bool("not")}
	for _, list := range [...]*[]string{&term.Values, &term.Prefixes} {
		for range d.count("values", maxFilterBytes, 1) {
			*list = append(*list, d.string("value", maxFilterBytes))
		}
	}
	if len(term.Values)+len(term.Prefixes) == 0 {
		d.failf("a term has no value")
	}
	return term
}

// candidate is what filters look at in a stored message. It aliases the stored value.
type candidate struct {
	head    messageHead
	headers [][2][]byte // name and value
	body    []byte
}

// read takes a message value, and ignores its checksum.
func (c *candidate) read(value []byte) {
	var err error
	c.headers = c.headers[:0]
	c.head, c.body, err = scanMessage(value, func(name, value []byte) {
		c.headers = append(c.headers, [2][]byte{name, value})
	})
	check(err)
}

// cost is what a judgement by a short filter counts.
func (c *candidate) cost() int { return 1 + len(c.headers)/8 }

func (cs FilterClauses) match(c *candidate) bool {
	return len(cs) == 0 || slices.ContainsFunc(cs, func(clause []FilterTerm) bool { return holdAll(clause, c) })
}

func holdAll(terms []FilterTerm, c *candidate) bool {
	for i := range terms {
		if terms[i].finds(c) == terms[i].Not {
			return false
		}
	}
	return true
}

func (t *FilterTerm) finds(c *candidate) bool {
	if t.Header == "" {
		return len(c.head.key) > 0 && t.takes(c.head.key)
	}
	for i := range c.headers {
		if h := &c.headers[i]; string(h[0]) == t.Header && t.takes(h[1]) {
			return true
		}
	}
	return false
}

func (t *FilterTerm) takes(value []byte) bool {
	for _, exact := range t.Values {
		if string(value) == exact {
			return true
		}
	}
	for _, prefix := range t.Prefixes {
		if len(value) >= len(prefix) && string(value[:len(prefix)]) == prefix {
			return true
		}
	}
	return false
}

// selection says which filter holds for which address of a group. Homes and apply both ask it, so they agree.
//
// Invariants: (1) without a present or former filter all fields are zero; (2) there is a former filter only while
// sifted lies below changedAt.
type selection struct {
	sifted    Address // the messages up to here that the group does not want are finished
	changedAt Address // the present filter holds above this address
	former    Filter  // holds up to changedAt
	// The decoded filters; not stored.
	present, before FilterClauses
}

// sifts says whether the group may own a message that it does not want, now or later.
func (s *selection) sifts() bool { return s.present != nil || s.before != nil }

// behind says whether messages wait for the group's sift.
func (s *selection) behind(last Address) bool { return s.sifted < last && s.sifts() }

// filterAt returns the filter that an unfinished message has yet to pass; nil if there is none.
func (s *selection) filterAt(a Address) FilterClauses {
	switch {
	case a <= s.sifted:
		return nil
	case a <= s.changedAt:
		return s.before
	}
	return s.present
}

// hasRefused says whether a message is known to have failed the group's filter in a sift. An earlier filter is not
// remembered.
func (g *group) hasRefused(a Address, c *candidate) bool {
	return g.changedAt < a && a <= g.sifted && !g.matches(g.present, c)
}

// advance notes that the messages up to an address are sifted.
func (s *selection) advance(to Address) {
	if s.sifted = to; to >= s.changedAt {
		s.former, s.before = "", nil
	}
	if !s.sifts() {
		*s = selection{}
	}
}

// mustDecode is for a filter that Validate has seen.
func (f Filter) mustDecode() FilterClauses {
	cs, err := f.Clauses()
	check(err)
	return cs
}

// selectAbove applies the group's present filter to all messages above an address.
func (g *group) selectAbove(a Address) {
	g.selection = selection{present: g.config.Filter.mustDecode()}
	g.advance(a)
}

// changeFilter makes a filter hold for the messages above the last one. The group has no former filter.
func (g *group) changeFilter(to Filter, last Address) {
	sifted := g.sifted
	if !g.sifts() {
		sifted = last
	}
	g.selection = selection{changedAt: last, former: g.config.Filter, before: g.present, present: to.mustDecode()}
	g.advance(sifted)
}

// refuses says whether the group's filter keeps out an unfinished message that no sift has met. A message that the home
// has decided on is never kept out, so a sift has no retry state to remove.
func (l *lister) refuses(a Address, parked bool) bool {
	filter := l.group.filterAt(a)
	if filter == nil {
		return false
	}
	value := l.cursorAt(a, parked).value()
	if l.candidate.read(value); l.group.matches(filter, &l.candidate) || l.retry.has(a) {
		return false
	}
	l.refusedBytes += len(value)
	return true
}

// Filtered says whether a group's filter keeps a stored message from the group. The answer is false for a message that
// an earlier filter has finished.
func (s *QueueStateMachine) Filtered(id GroupID, a Address) (filtered bool, err error) {
	defer recoverFault(&err)
	v := s.shortView(id)
	defer v.close()
	if v.group == nil || !v.group.sifts() || a <= v.group.start {
		return false, nil
	}
	l := v.lister()
	defer l.close()
	parked := !l.inline.has(a)
	switch {
	case parked && !l.parked.has(a), l.retry.has(a), l.dead.has(a):
		return false, nil
	case a > v.group.sifted:
		return l.refuses(a, parked), nil
	}
	l.candidate.read(l.cursorAt(a, parked).value())
	return v.group.hasRefused(a, &l.candidate), nil
}
