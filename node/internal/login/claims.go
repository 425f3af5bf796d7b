package login

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// keysOf is the last step of a path that stands for the keys of an object.
const keysOf = "@keys"

// callerClaims may name the caller, in this order. People come before the clients through which they log in.
var callerClaims = []string{"sub", "preferred_username", "upn", "email", "client_id", "azp", "appid"}

type claimSet map[string]any

// UnmarshalJSON keeps all digits of a number, which may be an id.
func (c *claimSet) UnmarshalJSON(data []byte) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return d.Decode((*map[string]any)(c))
}

// values returns a claim as texts: one for each element of a list, and for each word of OAuth's scope.
func (c claimSet) values(path string) []string {
	if words, ok := c[path].(string); ok && (path == "scope" || path == "scp") {
		return strings.Fields(words)
	}
	return c.appendValues(nil, path)
}

// appendValues follows dots into objects, and into lists of objects. A name may have dots of its own, as in
// kubernetes.io.namespace, so every split of the path counts.
func (c claimSet) appendValues(out []string, path string) []string {
	for _, value := range listOf(c[path]) {
		switch value.(type) {
		case string, bool, json.Number:
			out = append(out, fmt.Sprint(value))
		}
	}
	if path == keysOf {
		for key, value := range c {
			if value != nil && value != false {
				out = append(out, key)
			}
		}
	}
	for i := range len(path) {
		if path[i] != '.' {
			continue
		}
		for _, value := range listOf(c[path[:i]]) {
			if inner, ok := value.(map[string]any); ok {
				out = claimSet(inner).appendValues(out, path[i+1:])
			}
		}
	}
	return out
}

func listOf(claim any) []any {
	if list, ok := claim.([]any); ok {
		return list
	}
	return []any{claim}
}

// emailIsUnverified reads OIDC's claim, and that of Entra ID. Many issuers let a user enter any address.
func (c claimSet) emailIsUnverified() bool {
	return slices.ContainsFunc(append(c.values("email_verified"), c.values("xms_edov")...), func(value string) bool {
		return strings.EqualFold(value, "false") || value == "0"
	})
}

// caller returns the first of callerClaims that the token has, and its value; "" if it has none.
func (c claimSet) caller() (claim, name string) {
	for _, claim := range callerClaims {
		if claim == "email" && c.emailIsUnverified() {
			continue
		}
		if name, _ := c[claim].(string); name != "" && len(name) <= maxSubjectBytes {
			return claim, name
		}
	}
	return "", ""
}

// leavesOut reports whether the issuer has put a pointer in place of a claim, as Entra ID does for too many groups.
func (c claimSet) leavesOut(claim string) bool {
	pointers, _ := c["_claim_names"].(map[string]any)
	return c[claim] == nil && (pointers[claim] != nil || claim == "groups" && c["hasgroups"] != nil)
}
