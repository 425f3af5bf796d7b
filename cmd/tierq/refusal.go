package main

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// reword puts a host's refusal into the words of command c. A host speaks to callers of every kind: it names the
// fields of the API, and advises creating whatever is missing.
func reword(a *cli.App, c *cobra.Command, refused code.Code, line string) string {
	switch refused {
	case code.InvalidArgument, code.QueueExistsMismatch, code.GroupExistsMismatch:
		return withFlagNames(c, line)
	case code.DelayTooLong:
		return spelledMillis.ReplaceAllString(delayField.ReplaceAllString(line, "--$1 "), "$1")
	case code.UnknownQueue, code.UnknownGroup:
		return withFittingAdvice(c, line)
	case code.NotPermitted:
		return line + asPartitionNote(c, a.Tenant)
	case code.AuthFailed, code.TokenExpired:
		return line + a.TokenSource()
	}
	return line
}

// asPartitionNote explains the refusal of a tenant to a user who may have meant QUEUE/PARTITION.
func asPartitionNote(c *cobra.Command, tenant string) string {
	name := c.Flags().Arg(0)
	if tenant == "" || c.Flags().Changed("tenant") || cmdline.Placeholder(c, 0) != "queue" || !cmdline.IsNumber(name) {
		return ""
	}
	return fmt.Sprintf(" (%s/%s is read as TENANT/QUEUE: if you meant a partition, write only %[1]s)", tenant, name)
}

var (
	delayField    = regexp.MustCompile(`(?:messages\[\d+\]\.)?(delay|due)(?:_unix)?_ms: `)
	spelledMillis = regexp.MustCompile(`\d+(?: ms)? \(([^)]+)\)`) // 2592000000 ms (30 days)
	// createAdvice matches the advice of advice.NoQueue and advice.NoGroup, and that of older hosts.
	createAdvice = regexp.MustCompile("create it with `tierq (queue|group) create [^`]*`")
)

// withFittingAdvice keeps the advice to create a missing queue or group only for the commands that come next in a
// first setup. Whoever deletes, purges or pauses something has mistyped its name. Older hosts also advise creating the
// default group, which would keep every message.
func withFittingAdvice(c *cobra.Command, line string) string {
	found := createAdvice.FindStringSubmatch(line)
	setsUp := slices.Contains([]string{"send", "receive", "create", "configure", "describe", "apply"}, c.Name())
	if found == nil || setsUp && !strings.Contains(found[0], queue.DefaultGroup) {
		return line
	}
	look := "`tierq queue list` shows the queues"
	if found[1] == "group" {
		if cmdline.Placeholder(c, 0) != "queue" {
			return line
		}
		look = advice.Command("tierq group list %s", c.Flags().Arg(0)) + " shows the groups"
	}
	return strings.Replace(line, found[0], look, 1)
}

// flagOf finds the flag of a field as Go or the API spells it. The name is empty if there is no such flag.
func flagOf(field string) (name string, unit definitions.Unit) {
	if o := definitions.Find(field); o != nil {
		return o.Flag(), o.Unit
	}
	if strings.EqualFold(field, "Partitions") { // The hosts check this number with the options.
		return "partitions", definitions.Plain
	}
	return "", definitions.Plain
}

// formatIn writes a number of the API as a flag of that unit takes it.
func formatIn(unit definitions.Unit, n uint64) string {
	switch unit {
	case definitions.Bytes:
		return notation.FormatSize(n)
	case definitions.Millis, definitions.Lease:
		return cli.FormatMillis(n)
	case definitions.Factor:
		return strconv.FormatFloat(float64(n)/1000, 'f', -1, 64)
	case definitions.Percent:
		return strconv.FormatFloat(float64(n)/10, 'f', -1, 64)
	}
	return formatCount(n)
}

func formatCount(n uint64) string { return strconv.FormatUint(n, 10) }

var (
	// fieldAndValues matches a field as Go or the API spells it, with the values that follow. It also matches quoted
	// text, to leave the names of queues and groups alone.
	fieldAndValues = regexp.MustCompile("\"[^\"]*\"|`[^`]*`|" +
		`(?:options\.|config\.|length of )?\b([A-Z]\w+|[a-z]+_\w+)(?:\[\d+\])?` +
		`( \d+(?: is not in \[\d+, \d+\])?| is [\d,\[\]]+ not [\d,\[\]]+)?`)
	digits = regexp.MustCompile(`\d+`)
)

// withFlagNames turns "MaxBytes 1000000" into "--max-bytes 1MB", for the options that c has as flags.
func withFlagNames(c *cobra.Command, line string) string {
	return fieldAndValues.ReplaceAllStringFunc(line, func(match string) string {
		part := fieldAndValues.FindStringSubmatch(match)
		flag, unit := flagOf(part[1])
		if c.Flags().Lookup(flag) == nil {
			return match
		}
		if strings.HasPrefix(match, "length of ") {
			return "length of --" + flag + part[2]
		}
		return "--" + flag + digits.ReplaceAllStringFunc(part[2], func(number string) string {
			if n, err := strconv.ParseUint(number, 10, 64); err == nil {
				return formatIn(unit, n)
			}
			return number
		})
	})
}
