package tierqv1

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tierq/tierq/queue/code"
)

// The text of a filter. A slip in a filter loses messages, so the parser refuses the signs of other languages, such as
// == and quotes, where it could take them for part of a value.
const (
	keyName    = "$key"
	emptyValue = `""`
	// These need a backslash anywhere in a name or a value.
	specialInName  = `\,|*=!<>~&;$"'`
	specialInValue = `\,|*=`
)

// ParseFilter reads clauses as the commands and the definitions file take them, such as "type=order.*,region=eu|us".
// No clause, or the one word "none", gives an empty filter. A refusal is a *code.Error with the position and an
// example.
func ParseFilter(clauses ...string) (*Filter, error) {
	f := &Filter{}
	if len(clauses) == 1 && clauses[0] == "none" {
		return f, nil
	}
	for _, text := range clauses {
		if len(text) > MaxFilterText {
			return nil, code.New(code.InvalidArgument, "filter %.80q: %d bytes, at most %d are allowed: use prefixes, "+
				"or a second group", text, len(text), MaxFilterBytes)
		}
		if !utf8.ValidString(text) {
			return nil, code.New(code.InvalidArgument, "filter %.80q: not UTF-8: use text", text)
		}
		p := clauseParser{text: []rune(text)}
		if f.Clauses = append(f.Clauses, p.clause()); p.problem != "" {
			return nil, code.New(code.InvalidArgument, "filter %.80q, character %d: %s; a filter looks like "+
				"type=order.*,region=eu|us", text, p.failedAt+1, p.problem)
		}
	}
	return f, f.Validate()
}

// clauseParser keeps its first problem, and then stands at the end.
type clauseParser struct {
	text         []rune
	at, failedAt int
	problem      string
}

func (p *clauseParser) fail(format string, args ...any) {
	if p.problem == "" {
		p.problem, p.failedAt, p.at = fmt.Sprintf(format, args...), p.at, len(p.text)
	}
}

// take passes blanks, and then a sign if that comes next.
func (p *clauseParser) take(sign string) bool {
	for p.at < len(p.text) && unicode.IsSpace(p.text[p.at]) {
		p.at++
	}
	end := min(p.at+len(sign), len(p.text))
	if string(p.text[p.at:end]) != sign {
		return false
	}
	p.at = end
	return true
}

// word reads up to one of some signs. Blanks at its end count only with a backslash.
func (p *clauseParser) word(signs string) (word, blanks string) {
	var read []rune
	kept := 0
	for ; p.at < len(p.text); p.at++ {
		r := p.text[p.at]
		switch {
		case r == '\\' && p.at+1 == len(p.text):
			p.fail(`nothing follows the backslash: write \\ for a backslash`)
			return "", ""
		case r == '\\':
			p.at++
		case strings.ContainsRune(signs, r):
			return string(read[:kept]), string(read[kept:])
		}
		if read = append(read, p.text[p.at]); !unicode.IsSpace(r) {
			kept = len(read)
		}
	}
	return string(read[:kept]), ""
}

func (p *clauseParser) clause() *FilterClause {
	c := &FilterClause{}
	for more := true; more; more = p.take(",") {
		if len(c.Terms) == MaxFilterTerms {
			p.fail("a clause has at most %d terms", MaxFilterTerms)
		}
		c.Terms = append(c.Terms, p.term())
	}
	return c
}

func (p *clauseParser) term() *FilterTerm {
	t := &FilterTerm{Key: p.take(keyName)}
	if !t.Key {
		if t.Header, _ = p.word(specialInName); t.Header == "" {
			p.fail("a header's name or %s must come here", keyName)
		}
	}
	if t.Not = p.take("!="); !t.Not && !p.take("=") {
		p.fail("= or != must come here")
	}
	for more := true; more; more = p.take("|") {
		p.value(t)
	}
	switch {
	case p.take("") && p.at == len(p.text), p.text[p.at] == ',':
	case p.text[p.at] == '=':
		p.fail(`a comma joins two terms, and a value has = as \=`)
	default:
		p.fail(`a * can only end a value, and a value has * as \*`)
	}
	return t
}

func (p *clauseParser) value(t *FilterTerm) {
	if p.take(emptyValue) {
		t.Values = append(t.Values, "")
		return
	}
	if p.at < len(p.text) && strings.ContainsRune(`="'~`, p.text[p.at]) {
		p.fail(`write one = and no quotes, or \%c if the value begins so`, p.text[p.at])
	}
	switch value, blanks := p.word(specialInValue); {
	case p.take("*"):
		t.Prefixes = append(t.Prefixes, value+blanks)
	case value == "":
		p.fail("a value must come here: * is any value, and %s the empty one", emptyValue)
	default:
		t.Values = append(t.Values, value)
	}
}

// Lines writes each clause as ParseFilter takes it. Different filters have different lines. x may be nil.
func (x *Filter) Lines() []string {
	var clauses []string
	for _, clause := range x.Parsed() {
		var terms []string
		for _, term := range clause.GetTerms() {
			terms = append(terms, term.text())
		}
		clauses = append(clauses, strings.Join(terms, ","))
	}
	return clauses
}

func (x *FilterTerm) text() string {
	name, sign := escape(x.GetHeader(), specialInName, ""), "="
	if x.GetKey() {
		name = keyName
	}
	if x.GetNot() {
		sign = "!="
	}
	var values []string
	for _, value := range x.GetValues() {
		if value = escape(value, specialInValue, `"'~`); value == "" {
			value = emptyValue
		}
		values = append(values, value)
	}
	for _, prefix := range x.GetPrefixes() {
		values = append(values, escape(prefix, specialInValue, `"'~`)+"*")
	}
	return name + sign + strings.Join(values, "|")
}

// escape puts a backslash before the signs that are special anywhere or at the beginning, and before blanks at an end.
func escape(text, anywhere, atBeginning string) string {
	var b strings.Builder
	for i, r := range text {
		atEnd := i == 0 || i+utf8.RuneLen(r) == len(text)
		if strings.ContainsRune(anywhere, r) || i == 0 && strings.ContainsRune(atBeginning, r) ||
			atEnd && unicode.IsSpace(r) {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}
