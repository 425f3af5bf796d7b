// Package advice writes the commands that refusals and findings advise. A command stands in backquotes, has the real
// names filled in, and can be pasted into a POSIX shell as it is.
//
// TestAdviceIsListed in test/drill finds every such command in the sources, and wants a test that runs it.
package advice

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const defaultTenant = "default"

// Flags is an operand of Command that stands for several words: flags and their values.
type Flags []string

func (f Flags) String() string {
	words := make([]string, len(f))
	for i, word := range f {
		words[i] = quote(word)
	}
	return strings.Join(words, " ")
}

// Command formats a command line, such as "tierq group reset %s %s --start %s". The format has the arguments before the
// flags, and no indexed verbs. Each operand of type string is quoted for a shell.
func Command(format string, operands ...any) string {
	var verb, arguments, flags []string
	part, likeFlag := &verb, false
	for word := range strings.FieldsSeq(format) {
		n := min(strings.Count(word, "%"), len(operands))
		own := slices.Clone(operands[:n])
		operands = operands[n:]
		if n > 0 && part == &verb {
			part = &arguments
		}
		if strings.HasPrefix(word, "--") || slices.ContainsFunc(own, isFlags) {
			part = &flags
		}
		for i, operand := range own {
			if text, ok := operand.(string); ok {
				own[i] = quote(text)
			}
		}
		word = fmt.Sprintf(word, own...)
		*part, likeFlag = append(*part, word), likeFlag || part == &arguments && strings.HasPrefix(word, "-")
	}
	words := slices.Concat(verb, arguments, flags)
	if likeFlag { // Names may begin with a dash.
		words = slices.Concat(verb, flags, []string{"--"}, arguments)
	}
	return "`" + strings.Join(words, " ") + "`"
}

func isFlags(operand any) bool {
	_, ok := operand.(Flags)
	return ok
}

// In is Command for a command that acts in a tenant.
func In(tenant, format string, operands ...any) string {
	return Within(Named(tenant), Command(format, operands...))
}

// Named returns the tenant as a command names it: "" for the default tenant.
func Named(tenant string) string {
	if tenant == defaultTenant {
		return ""
	}
	return tenant
}

var (
	plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)
	// scoped matches the commands whose meaning depends on the tenant.
	scoped = regexp.MustCompile("`tierq (?:queue|group|schedule|dead|delayed|leader|send|receive|browse|message|" +
		"job|shard (?:check|diff|digest|rebuild|release|verify|watch\\b [^`])|doctor (?:[^-`]|-- ))[^`]*`")
)

// Within adds --tenant to each command of a text that acts on queues and names no tenant yet. The tenant "" adds
// nothing.
func Within(tenant, text string) string {
	if tenant == "" {
		return text
	}
	flag := " --tenant " + quote(tenant)
	return scoped.ReplaceAllStringFunc(text, func(command string) string {
		if strings.Contains(command, " --tenant ") || strings.HasSuffix(command, " --help`") {
			return command
		}
		at := strings.Index(command, " -- ")
		if at < 0 {
			at = len(command) - len("`")
		}
		return command[:at] + flag + command[at:]
	})
}

func quote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
