package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// argumentsOf returns the arguments of c's usage line, such as QUEUE, [GROUP] and [ADDRESS...].
func argumentsOf(c *cobra.Command) []string {
	words := strings.Fields(c.Use)[1:]
	if at := slices.IndexFunc(words, func(w string) bool { return w[0] == '-' || w[0] == '(' }); at >= 0 {
		return words[:at]
	}
	return words
}

// argumentBounds returns the names of the arguments that c requires, and how many arguments c takes at most.
func argumentBounds(c *cobra.Command) (required []string, most int) {
	words := argumentsOf(c)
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

// followUsage makes c take the arguments of its usage line, so c.Args only needs to check their values. A GROUP of that
// line may also be given as --group. The command finds the group in the flag, and also in its arguments if the line
// requires one.
func followUsage(c *cobra.Command) {
	if c.HasSubCommands() {
		return
	}
	if placeholder(c, 1) == "group" && c.Flags().Lookup("group") == nil {
		c.Flags().String("group", "", "consumer group, instead of the argument GROUP")
	}
	check, run := c.Args, c.RunE
	c.Args = func(c *cobra.Command, args []string) error {
		args, _ = splitCommand(c, args)
		if err := cmp.Or(checkDirectories(c, args), moveTenants(c, args)); err != nil {
			return err
		}
		args, err := placeGroup(c, args)
		if err = cmp.Or(err, checkCount(c, args)); err != nil || check == nil {
			return err
		}
		return check(c, args)
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		args, _ = splitCommand(c, args)
		args, _ = placeGroup(c, args) // Args has reported any error.
		return withGroupHint(c, args, run(c, args))
	}
}

// splitCommand separates c's own arguments from the words after --, if c's usage line takes a command there.
func splitCommand(c *cobra.Command, args []string) (own, command []string) {
	if at := c.ArgsLenAtDash(); at >= 0 && strings.Contains(c.Use, "-- COMMAND") {
		return args[:at], args[at:]
	}
	return args, nil
}

func checkCount(c *cobra.Command, args []string) error {
	required, most := argumentBounds(c)
	switch {
	case len(args) > most:
		return wrongArguments(c, "unexpected argument %.80q", args[most])
	case len(args) < len(required):
		return wrongArguments(c, "missing %s", strings.Join(required[len(args):], " and "))
	}
	return nil
}

func wrongArguments(c *cobra.Command, format string, args ...any) error {
	return usagef("%s (usage: %s)", fmt.Sprintf(format, args...), strings.TrimSuffix(c.UseLine(), " [flags]"))
}

// placeGroup copies a group from the arguments to --group, or from there to the returned arguments.
func placeGroup(c *cobra.Command, args []string) ([]string, error) {
	flag := c.Flags().Lookup("group")
	switch {
	case flag == nil || len(args) == 0 || placeholder(c, 1) != "group":
		return args, nil
	case !flag.Changed && len(args) > 1:
		return args, flag.Value.Set(args[1])
	case !flag.Changed:
		return args, nil
	}
	group := flag.Value.String()
	required, most := argumentBounds(c)
	// The arguments that follow GROUP are numbers. A group's name may be a number too, and then the count decides.
	isGroup := len(args) > 1 &&
		(!isNumber(args[1]) || len(args) >= most || args[1] == group && len(args) >= len(required))
	switch {
	case isGroup && args[1] != group:
		return args, usagef("the argument %.80q and --group %.80q name different groups: give only one", args[1], group)
	case isGroup || !slices.Contains(required, "GROUP"):
		return args, nil
	}
	return slices.Insert(slices.Clone(args), 1, group), nil
}

// withGroupHint adds to a refusal if a name stands in the place of a number, and c takes its group only as a flag.
func withGroupHint(c *cobra.Command, args []string, err error) error {
	what, flag := placeholder(c, 1), c.Flags().Lookup("group")
	if _, wrong := errors.AsType[*usageError](err); !wrong || flag == nil || flag.Changed || len(args) < 2 ||
		what != "address" && what != "id" || isNumber(args[1]) || checkName("group", args[1]) != nil {
		return err
	}
	return usagef("%v (to name a group here, use --group %s)", err, args[1])
}
