package yamlfile

import (
	"fmt"
	"regexp"
	"strings"
)

// maxValueBytes bounds a value after its variables are filled in.
const maxValueBytes = 64 << 10

const variablePattern = `\$\{([A-Za-z_][A-Za-z0-9_]*)(:-[^{}\n]*)?\}`

var (
	variable = regexp.MustCompile(variablePattern)
	// dollarBrace matches the escape, a variable, or else the start of something that is neither.
	dollarBrace = regexp.MustCompile(`\$\$\{|` + variablePattern + `|\$\{`)
)

// expand fills in variables. Their values are not searched for further variables. An empty variable counts as unset,
// because a failed command in a start script leaves one, and "${DIR}/data" would then be "/data".
func expand(text string, lookup func(string) (string, bool)) (_ string, err error) {
	if !strings.Contains(text, "${") {
		return text, nil
	}
	filled := 0
	return dollarBrace.ReplaceAllStringFunc(text, func(found string) string {
		if found == "$${" || err != nil {
			return "${"
		}
		if found == "${" {
			err = fmt.Errorf("%.80q: write ${NAME} or ${NAME:-default} for a variable, or $${ for a literal ${", text)
			return ""
		}
		name, fallback, optional := strings.Cut(found[2:len(found)-1], ":-")
		switch value, _ := lookup(name); {
		case filled+len(value) > maxValueBytes:
			err = fmt.Errorf("the variable %.80s makes the value longer than %d bytes", name, maxValueBytes)
		case value != "":
			filled += len(value)
			return value
		case !optional:
			err = fmt.Errorf("the variable %.80s is not set, or is empty: set it, or write ${%.80s:-default}",
				name, name)
		}
		return fallback
	}), err
}

// YAML takes the braces of an unquoted variable inside [ ] or { } for structure. If a text does not parse, its
// variables' punctuation is therefore swapped for private-use characters, and swapped back in each scalar.
const (
	punctuation = "{}[],:?#"
	firstMask   = '\U0010FF00'
)

func isMask(r rune) bool { return r >= firstMask && r < firstMask+rune(len(punctuation)) }

func maskVariables(text string) string {
	if strings.ContainsFunc(text, isMask) {
		return text
	}
	return variable.ReplaceAllStringFunc(text, func(found string) string {
		return strings.Map(func(r rune) rune {
			if i := strings.IndexRune(punctuation, r); i >= 0 {
				return firstMask + rune(i)
			}
			return r
		}, found)
	})
}

func (d *decoder) unmask(text string) string {
	if !d.masked {
		return text
	}
	return strings.Map(func(r rune) rune {
		if isMask(r) {
			return rune(punctuation[r-firstMask])
		}
		return r
	}, text)
}
