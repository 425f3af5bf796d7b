package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Arguments returns the arguments of c's usage line, such as QUEUE, [GROUP] and [ADDRESS...].
func Arguments(c *cobra.Command) []string {
	words := strings.Fields(c.Use)[1:]
	if at := slices.IndexFunc(words, func(w string) bool { return w[0] == '-' || w[0] == '(' }); at >= 0 {
		return words[:at]
	}
	return words
}

// ArgumentBounds reads c's usage line, and returns the names of the required arguments and the maximum number of
// arguments.
func ArgumentBounds(c *cobra.Command) (required []string, most int) {
	words := Arguments(c)
	most = len(words)
	for _, word := range words {
		if strings.Contains(word, "...") {
			most = math.MaxInt
		}
		if name, _, _ := strings.Cut(strings.TrimRight(word, "."), "["); name != "" {
			required = append(required, name)
		}
	}
	return required, most
}

// FollowUsage makes c check the number of its arguments against its usage line, so c.Args only needs to check their
// values. It also lets the user give a GROUP argument as --group. Whichever form the user chose, the command finds the
// group in the flag, and also in its arguments if the usage line requires GROUP.
func FollowUsage(c *cobra.Command) {
	if c.HasSubCommands() {
		return
	}
	if Placeholder(c, 1) == "group" && c.Flags().Lookup("group") == nil {
		c.Flags().String("group", "", "consumer group, instead of the argument GROUP")
	}
	check, run := c.Args, c.RunE
	c.Args = func(c *cobra.Command, args []string) error {
		args, _ = SplitCommand(c, args)
		if err := cmp.Or(CheckDirectories(c, args), moveTenants(c, args)); err != nil {
			return err
		}
		args, err := PlaceGroup(c, args)
		if err = cmp.Or(err, checkCount(c, args)); err != nil || check == nil {
			return err
		}
		return check(c, args)
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		args, _ = SplitCommand(c, args)
		args, _ = PlaceGroup(c, args) // c.Args has already reported any error.
		return withGroupHint(c, args, run(c, args))
	}
}

// SplitCommand separates c's own arguments from the command after "--", as in `tierq work QUEUE -- python job.py`. If
// c's usage line has no "-- COMMAND", all arguments are c's own.
func SplitCommand(c *cobra.Command, args []string) (own, command []string) {
	if at := c.ArgsLenAtDash(); at >= 0 && strings.Contains(c.Use, "-- COMMAND") {
		return args[:at], args[at:]
	}
	return args, nil
}

func checkCount(c *cobra.Command, args []string) error {
	required, most := ArgumentBounds(c)
	switch {
	case len(args) > most:
		return WrongArguments(c, "unexpected argument %.80q", args[most])
	case len(args) < len(required):
		return WrongArguments(c, "missing %s", strings.Join(required[len(args):], " and "))
	}
	return nil
}

// WrongArguments returns a usage error with the formatted message, followed by c's usage line.
func WrongArguments(c *cobra.Command, format string, args ...any) error {
	return cli.Usagef("%s (usage: %s)", fmt.Sprintf(format, args...), strings.TrimSuffix(c.UseLine(), " [flags]"))
}

// PlaceGroup reconciles the two ways to name a group. A GROUP argument is copied to --group. The value of --group is
// inserted into the returned arguments if the usage line requires GROUP. Two different groups are a usage error.
func PlaceGroup(c *cobra.Command, args []string) ([]string, error) {
	flag := c.Flags().Lookup("group")
	switch {
	case flag == nil || len(args) == 0 || Placeholder(c, 1) != "group":
		return args, nil
	case !flag.Changed && len(args) > 1:
		return args, flag.Value.Set(args[1])
	case !flag.Changed:
		return args, nil
	}
	group := flag.Value.String()
	required, most := ArgumentBounds(c)
	// Decide whether the second argument is the group. Arguments after GROUP are always numbers, so a word must be the
	// group. A group's name can be a number too, and in that case the number of arguments decides.
	isGroup := len(args) > 1 &&
		(!IsNumber(args[1]) || len(args) >= most || args[1] == group && len(args) >= len(required))
	switch {
	case isGroup && args[1] != group:
		return args, cli.Usagef("the argument %.80q and --group %.80q name different groups: give only one", args[1],
			group)
	case isGroup || !slices.Contains(required, "GROUP"):
		return args, nil
	}
	return slices.Insert(slices.Clone(args), 1, group), nil
}

// withGroupHint adds a hint about --group to a usage error. It does so if the user seems to have typed a group's name
// where c expects an address or an id, because such a command accepts its group only as a flag.
func withGroupHint(c *cobra.Command, args []string, err error) error {
	what, flag := Placeholder(c, 1), c.Flags().Lookup("group")
	if _, wrong := errors.AsType[*cli.UsageError](err); !wrong || flag == nil || flag.Changed || len(args) < 2 ||
		what != "address" && what != "id" || IsNumber(args[1]) || cli.CheckName("group", args[1]) != nil {
		return err
	}
	return cli.Usagef("%v (to name a group here, use --group %s)", err, args[1])
}

// Placeholder returns the kind of c's argument number i, from 0, which is its name in the usage line in lower case. For
// example, QUEUE[/PARTITION] gives "queue". NAME gives the name of the parent command, so the NAME of `queue delete`
// also gives "queue". The result is "" if c has no such argument.
func Placeholder(c *cobra.Command, i int) string {
	for at, word := range Arguments(c) {
		if at < i && !strings.Contains(word, "...") {
			continue
		}
		word, _, _ = strings.Cut(strings.Trim(word, "[]."), "[")
		if word == "NAME" {
			return c.Parent().Name()
		}
		return strings.ToLower(word)
	}
	return ""
}
