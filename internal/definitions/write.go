package definitions

import (
	"bytes"
	"cmp"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/internal/escape"
)

// EncodeYAML returns the text of an export, with its hidden characters escaped.
func EncodeYAML(file *yaml.Node) ([]byte, error) {
	quoteHidden(file)
	var text bytes.Buffer
	out := yaml.NewEncoder(&text)
	out.SetIndent(2)
	err := cmp.Or(out.Encode(file), out.Close())
	return escape.YAML(text.Bytes()), err
}

// quoteHidden chooses double quotes, the only style of YAML that has escapes, for the texts that need an escape.
func quoteHidden(n *yaml.Node) {
	if strings.ContainsFunc(n.Value, escape.NeedsEscape) {
		n.Style = yaml.DoubleQuotedStyle
	}
	for _, child := range n.Content {
		quoteHidden(child)
	}
}

// EncodeJSON is EncodeYAML for JSON with the same keys, which Parse reads too.
func EncodeJSON(file *yaml.Node) ([]byte, error) {
	var values any
	if err := file.Decode(&values); err != nil {
		return nil, err
	}
	text, err := json.Marshal(values)
	return append(escape.JSON(text), '\n'), err
}

// surrogatePair also matches an escaped backslash, which begins no escape.
var surrogatePair = regexp.MustCompile(`\\\\|\\u[dD][89abAB][[:xdigit:]]{2}\\u[dD][c-fC-F][[:xdigit:]]{2}`)

// joinSurrogates rewrites JSON's escape of a character above U+FFFF, which the reader of YAML refuses.
func joinSurrogates(raw []byte) []byte {
	if !bytes.Contains(raw, []byte(`\u`)) || !json.Valid(raw) {
		return raw
	}
	return surrogatePair.ReplaceAllFunc(raw, func(escape []byte) []byte {
		var text string
		_ = json.Unmarshal([]byte(`"`+string(escape)+`"`), &text) // The pattern matches only valid escapes.
		quoted := strconv.QuoteToASCII(text)
		return []byte(quoted[1 : len(quoted)-1])
	})
}
