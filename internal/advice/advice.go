// Package advice writes the commands that refusals and findings advise. A command stands in backquotes, has the real
// names filled in, and can be pasted into a POSIX shell as it is.
//
// TestAdviceIsListed in test/fault finds every such command in the sources, and wants a test that runs it.
package advice

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	defaultTenant = "default"
	defaultGroup  = "$default"
)

// Command formats a command line, such as "tierq group reset %s %s --start %s". The format has the arguments before the
// flags, and no indexed verbs. Each operand of type string is quoted for a shell.
func Command(format string, operands ...any) string {
	head, _, _ := strings.Cut(format, " --")
	arguments, likeFlag := strings.Count(head, "%"), false
	quoted := slices.Clone(operands)
	for i, operand := range operands {
		if word, ok := operand.(string); ok {
			quoted[i], likeFlag = quote(word), likeFlag || i < arguments && strings.HasPrefix(word, "-")
		}
	}
	if likeFlag { // Names may begin with a dash.
		verb := head[:strings.Index(head, " %")]
		format = verb + format[len(head):] + " --" + head[len(verb):]
		quoted = slices.Concat(quoted[arguments:], quoted[:arguments])
	}
	return "`" + fmt.Sprintf(format, quoted...) + "`"
}

// In is Command for a command that acts in a tenant. The default tenant, which "" stands for too, is not named.
func In(tenant, format string, operands ...any) string {
	if tenant == defaultTenant {
		tenant = ""
	}
	return Within(tenant, Command(format, operands...))
}

var (
	plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)
	// scoped matches the commands whose meaning depends on the tenant.
	scoped = regexp.MustCompile("`tierq (?:queue|group|dead|delayed|leader|send|receive|browse|" +
		"shard (?:check|diff|digest|rebuild|release|verify|watch\\b [^`])|doctor (?:[^-`]|-- ))[^`]*`")
)

// Within adds --tenant to each command of a text that acts on queues and names no tenant yet. The tenant "" adds
// nothing.
func Within(tenant, text string) string {
	if tenant == "" {
		return text
	}
	flag := " --tenant " + quote(tenant)
	return scoped.ReplaceAllStringFunc(text, func(command string) string {
		if strings.Contains(command, " --tenant ") {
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

// NoGroup is the text of UNKNOWN_GROUP. A caller who lacks the default group has forgotten to name a group, and is not
// told to create it: a group that nobody consumes keeps every message.
func NoGroup(tenant, queue, group string) string {
	list := In(tenant, "tierq group list %s", queue)
	if group == "" || group == defaultGroup {
		return fmt.Sprintf("queue %q has no group %s, which a call without a group means: name the group; %s shows "+
			"the groups", queue, defaultGroup, list)
	}
	return fmt.Sprintf("group %q does not exist: create it with %s", group,
		In(tenant, "tierq group create %s %s", queue, group))
}

// NoQueue is the text of UNKNOWN_QUEUE.
func NoQueue(tenant, queue string) string {
	return fmt.Sprintf("queue %q does not exist: create it with %s", queue, In(tenant, "tierq queue create %s", queue))
}

// NoTenant is the text for a tenant that does not exist.
func NoTenant(tenant string) string {
	return fmt.Sprintf("there is no tenant %q: `tierq tenant list` shows the tenants, and %s makes this one",
		tenant, Command("tierq tenant create %s", tenant))
}

// RaiseQuota returns the command that makes room for need, and at least doubles a tenant's quota. The flag has no
// dashes. `tenant put` would drop the quotas that it is not given.
func RaiseQuota(tenant, flag string, limit, need uint64) string {
	if tenant == "" {
		tenant = defaultTenant
	}
	return Command("tierq tenant configure %s --%s %d", tenant, flag, max(2*limit, limit, need))
}
