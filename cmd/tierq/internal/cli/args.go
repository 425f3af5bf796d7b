package cli

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// QueueArgs is a cobra Args function that checks that the first argument is a valid queue name.
func QueueArgs(_ *cobra.Command, args []string) error { return CheckName("queue", args[0]) }

// GroupArgs is a cobra Args function that checks that the first two arguments are valid names of a queue and a group.
func GroupArgs(_ *cobra.Command, args []string) error { return CheckQueueAndGroup(args[0], args[1]) }

// CheckName returns a usage error if name is not a valid name, so that the command fails before it contacts a fleet.
// The first argument is the kind of name for the error message, such as "queue".
func CheckName(what, name string) error {
	if !queue.ValidName(name) {
		return cmp.Or(RefuseJobID(what+" name", name), Usagef(
			"%s name %q: names are 1 to %d characters of A-Z a-z 0-9 . _ - and do not begin with . or $",
			what, name, queue.MaxNameBytes))
	}
	return nil
}

// checkGroup validates a group name. Unlike CheckName it also accepts the default group, either as "" or by its
// reserved name, which no user can create.
func checkGroup(name string) error {
	if name == "" || name == queue.DefaultGroup {
		return nil
	}
	return CheckName("group", name)
}

// SplitList splits a comma-separated list. It trims spaces, and drops empty items.
func SplitList(s string) []string {
	var out []string
	for _, x := range strings.Split(s, ",") {
		if x = strings.TrimSpace(x); x != "" {
			out = append(out, x)
		}
	}
	return out
}

// ParseFilter parses the values of --filter into one filter. It returns nil if the flag was not given, and a usage
// error if a clause is invalid.
func ParseFilter(clauses []string) (*tierqv1.Filter, error) {
	if clauses == nil {
		return nil, nil
	}
	f, err := tierqv1.ParseFilter(clauses...)
	if err != nil {
		return nil, Usagef("--%s", code.Of(err).Text)
	}
	return f, nil
}

// CheckQueueAndGroup returns a usage error if the name of the queue or of the group is invalid. An empty group means
// the default group.
func CheckQueueAndGroup(queue, group string) error {
	if err := CheckName("queue", queue); err != nil {
		return err
	}
	return checkGroup(group)
}

// ParseAddress parses a message's address (offset) from the command line. Addresses start at 1.
func ParseAddress(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, 48)
	if err != nil || n == 0 {
		return 0, cmp.Or(RefuseJobID("address", s), Usagef("address %q: must be a number from 1", s))
	}
	return n, nil
}

// ParseHostID parses a host's id from the command line. Ids start at 1.
func ParseHostID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, Usagef("host %q: must be a number from 1, as `tierq host list` shows", text)
	}
	return id, nil
}

// ParsePast parses the value of a flag such as --since, and returns Unix milliseconds. The text is either a time, or a
// duration such as 2h that means two hours ago. An empty text gives 0.
func ParsePast(flag, text string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	at, err := notation.ParsePast(text, time.Now())
	if err != nil {
		return 0, Usagef("--%s %v", flag, err)
	}
	return uint64(max(at.UnixMilli(), 1)), nil
}
