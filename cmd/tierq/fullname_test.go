package main

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
)

// parsed returns the tenant, the arguments and the flags for queues that a command gets of a line.
func parsed(line string) (string, error) {
	root := rootCommand(&cli.App{Out: io.Discard, Err: io.Discard})
	c, rest, err := root.Find(strings.Fields(line))
	if err == nil {
		err = c.ParseFlags(rest)
	}
	if err != nil {
		return "", err
	}
	args := c.Flags().Args()
	if err := c.ValidateArgs(args); err != nil {
		return "", err
	}
	words := append([]string{c.Flags().Lookup("tenant").Value.String() + ":"}, args...)
	for _, name := range []string{"from-tenant", "queue", "as", "dead-letter-queue", "prefix"} {
		if f := c.Flags().Lookup(name); f != nil && f.Value.String() != f.DefValue {
			words = append(words, name+"="+f.Value.String())
		}
	}
	return strings.Join(words, " "), nil
}

func TestEveryCommandTakesAFullName(t *testing.T) {
	commands := 0
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			walk(sub)
		}
		if !strings.Contains(c.Use, "QUEUE") && !(strings.Contains(c.Use, "NAME") && c.Parent().Name() == "queue") {
			return
		}
		commands++
		line := strings.TrimPrefix(c.CommandPath(), "tierq ") + " shop/orders"
		line += strings.Repeat(" 1", len(cmdline.Arguments(c))-1)
		got, err := parsed(line)
		assert.NoError(t, err, line)
		assert.Regexp(t, `^shop: orders( |$)`, got, line)
	}
	walk(rootCommand(&cli.App{Out: io.Discard}))
	require.Greater(t, commands, 40)
}

func TestFullNames(t *testing.T) {
	t.Setenv("TIERQ_TENANT", "env")
	for line, want := range map[string]string{
		"send orders a/b":                     "env: orders a/b",
		"send default/orders a/b":             "default: orders a/b",
		"send shop/7 x --tenant shop":         "shop: 7 x",
		"doctor env/a b":                      "env: a b",
		"shard check orders/1":                "env: orders/1",
		"shard check shop/orders/1":           "shop: orders/1",
		"shard check shop/7/1":                "shop: 7/1",
		"snapshot save shop/a shop/b backs/1": "shop: a b backs/1",
		"snapshot save --all backs/1":         "env: backs/1",
		"queue list --prefix shop/":           "shop:",
		"events --queue shop/orders":          "shop: queue=orders",

		"group create shop/a g --dead-letter-queue shop/dead": "shop: a g dead-letter-queue=dead",
		"group create shop/a g --dead-letter-queue dead":      "shop: a g dead-letter-queue=dead",
		"snapshot restore d/1 --queue shop/a --as lab/b":      "lab: d/1 from-tenant=shop queue=a as=b",
		"snapshot restore d/1 --queue a --as lab/b":           "lab: d/1 queue=a as=b",
		"shard recover d/1 d/2 --queue shop/a --queue shop/b": "shop: d/1 d/2 queue=[a,b]",
	} {
		got, err := parsed(line)
		assert.NoError(t, err, line)
		assert.Equal(t, want, got, line)
	}
	for line, want := range map[string]string{
		"send shop/a x --tenant lab":                         "shop/a is not in --tenant lab",
		"doctor shop/a lab/b":                                "different tenants",
		"doctor shop/a b":                                    "write shop/b",
		"group create a g --dead-letter-queue shop/dead":     "write shop/a",
		"group create shop/a g --dead-letter-queue lab/dead": "different tenants",
		"queue describe shop/a/0":                            "takes a queue: write shop/a",
		"queue describe /a":                                  "queue name",
		"queue describe shop/":                               "queue name",
		"queue describe shop/a/b":                            "queue name",
	} {
		_, err := parsed(line)
		assert.ErrorContains(t, err, want, line)
	}
}

func typeFullNames(f *tokenFleet) {
	f.ok("tenant create shop")
	f.ok("tenant create lab")
	f.ok("queue create shop/parcels")
	f.ok("group create shop/parcels packers")
	shop, lab := " --token-file "+f.token("shop", "admin"), " --token-file "+f.token("lab", "admin")
	const (
		elsewhere = "^tierq: UNKNOWN_QUEUE: queue \"parcels\" is not in tenant default, but in tenant shop: " +
			"name the tenant, as in `tierq queue describe shop/parcels`\n$"
		create = "^tierq: UNKNOWN_QUEUE: queue \"parcels\" does not exist: " +
			"create it with `tierq queue create parcels --tenant lab`\n$"
		foreign = "^tierq: NOT_PERMITTED: the token is for another tenant: " +
			"only an operator's token may name a tenant\n$"
	)
	f.typeIn(
		typed{line: "send shop/parcels one"},
		typed{line: "receive shop/parcels --group packers --ack" + shop, out: "^one\n$"},
		typed{line: "shard digest shop/parcels/0 --wait"},
		typed{line: "queue describe parcels", exit: exitRefused, errs: elsewhere},
		typed{line: "send parcels x", exit: exitRefused, errs: "but in tenant shop"},
		typed{line: "group create parcels g", exit: exitRefused, errs: elsewhere},
		typed{line: "queue describe lab/parcels", exit: exitRefused, errs: create},
		typed{line: "queue describe parcels" + lab, exit: exitRefused, errs: create},
		typed{line: "queue describe shop/parcels" + lab, exit: exitRefused, errs: foreign},
		typed{line: "queue describe nobody/parcels" + lab, exit: exitRefused, errs: foreign},
		typed{line: "queue describe parcels/0", exit: exitRefused,
			errs: "if you meant a partition, write only parcels"},

		typed{line: "__complete send sho", out: "^shop/\n:6\n$"},
		typed{line: "__complete send shop/p", out: "^shop/parcels\n:4\n$"},
		typed{line: "__complete group pause shop/parcels p", out: "^packers\n:4\n$"},
		typed{line: "__complete group configure shop/parcels packers --dead-letter-queue p", out: "^parcels\n:4\n$"},
		typed{line: "__complete send" + lab + " sho", out: "^:4\n$"},
		typed{line: "__complete send" + lab + " shop/p", out: "^:4\n$"},
	)
}
