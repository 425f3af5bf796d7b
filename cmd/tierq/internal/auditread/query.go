package auditread

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// OperatorFile names the bearer of auth.operator_token_file.
const OperatorFile = "operator_file"

// Query chooses acts. An empty field sets no condition.
type Query struct {
	Tenant, Queue string
	// Call is the beginning of a call's name. "purge" finds PurgeQueue and sqs:PurgeQueue.
	Call string
	// Caller is a token's id, or a whole name as CallerName returns it.
	Caller      string
	SinceUnixMs uint64
}

// CallerName is "" for a token without a name, and for a caller without a valid token.
func CallerName(who api.Identity) string {
	if who.OperatorFile {
		return OperatorFile
	}
	return cmp.Or(who.Subject, who.TokenName)
}

func (q Query) matches(who api.Identity) bool {
	return q.Caller == "" || q.Caller == CallerName(who) ||
		who.TokenID != 0 && q.Caller == strconv.FormatUint(who.TokenID, 10)
}

// unescaped matches text that every JSON encoder writes as it is.
var unescaped = regexp.MustCompile(`[\w\pL :@.|-]{1,60}`)

// atHost returns the conditions that the host checks. No header names the caller, so the host only narrows the
// records to those that contain a piece of the name.
func (q Query) atHost() *tierqv1.MessageQuery {
	terms := []*tierqv1.FilterTerm{
		{Header: "kind", Values: []string{api.TrailIntent, api.TrailOutcome, api.TrailRefusal}},
	}
	for _, header := range [][2]string{{"tenant", q.Tenant}, {"queue", q.Queue}} {
		if header[1] != "" {
			terms = append(terms, &tierqv1.FilterTerm{Header: header[0], Values: header[1:]})
		}
	}
	if q.Call != "" {
		name := strings.ToUpper(q.Call[:1]) + q.Call[1:]
		terms = append(terms, &tierqv1.FilterTerm{Header: "call", Prefixes: []string{q.Call, name, "sqs:" + name}})
	}
	out := &tierqv1.MessageQuery{Filter: &tierqv1.Filter{Clauses: []*tierqv1.FilterClause{{Terms: terms}}}}
	for _, piece := range unescaped.FindAllString(q.Caller, -1) {
		if len(piece) > len(out.Text) {
			out.Text = piece
		}
	}
	if out.Text == q.Caller && strings.Trim(q.Caller, "0123456789") != "" {
		out.Text = `"` + out.Text + `"` // A short name is a part of many other words.
	}
	return out
}
