package cli

import (
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// QueueArgs checks that a command's first argument names a queue.
func QueueArgs(_ *cobra.Command, args []string) error { return CheckName("queue", args[0]) }

// GroupArgs is queueArgs for a command whose second argument names a group.
func GroupArgs(_ *cobra.Command, args []string) error { return CheckQueueAndGroup(args[0], args[1]) }

// CheckName refuses what no fleet would take, before asking one.
func CheckName(what, name string) error {
	if !queue.ValidName(name) {
		return Usagef("%s name %q: names are 1 to %d characters of A-Z a-z 0-9 . _ - and do not begin with . or $",
			what, name, queue.MaxNameBytes)
	}
	return nil
}

// checkGroup is checkName for a group, of which the default one has a name that nobody can create.
func checkGroup(name string) error {
	if name == "" || name == queue.DefaultGroup {
		return nil
	}
	return CheckName("group", name)
}

func SplitList(s string) []string {
	var out []string
	for _, x := range strings.Split(s, ",") {
		if x = strings.TrimSpace(x); x != "" {
			out = append(out, x)
		}
	}
	return out
}

// ParseFilter returns nil without clauses.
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

// CheckQueueAndGroup checks two names that are to be created or named by hand.
func CheckQueueAndGroup(queue, group string) error {
	if err := CheckName("queue", queue); err != nil {
		return err
	}
	return checkGroup(group)
}

func ParseAddress(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, 48)
	if err != nil || n == 0 {
		return 0, Usagef("address %q: must be a number from 1", s)
	}
	return n, nil
}

func ParseHostID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, Usagef("host %q: must be a number from 1, as `tierq host list` shows", text)
	}
	return id, nil
}

// ParsePast reads a time, or how long ago that was, as Unix milliseconds; 0 for the empty text.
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
