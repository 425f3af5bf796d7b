package server

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/node/yamlfile"
)

func configCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("config", "check a host's configuration file", configCheck(a))
}

func configCheck(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "check FILE",
		Short: "check a host's configuration file, and show its data directory and addresses",
		Long: "Read a host's configuration file as `tierq serve` would, including the certificates and the token\n" +
			"file that it names. The command starts nothing and changes nothing. An error would prevent the host\n" +
			"from starting. With a warning the host would start, but probably not as you intend. The exit code is\n" +
			"4 in both cases.\n\n" +
			"Run the check as the host's user, in the host's working directory and with its environment.",
		RunE: func(_ *cobra.Command, args []string) error {
			cfg, findings, err := node.CheckConfig(args[0])
			if err != nil {
				return cli.Usagef("%v", err)
			}
			if err := printConfig(a, settingsOf(cfg), findingsOf(findings)); err != nil {
				return err
			}
			if len(findings) > 0 {
				return cli.CheckFailedf("%s has %d problem(s); the first: %v",
					args[0], len(findings), findings[0])
			}
			return nil
		},
	}
}

// settingsOf returns a table of the main settings that a host would use. The table is empty if c is nil, which means
// that the file is invalid.
func settingsOf(c *node.Config) *cli.Table {
	t := cli.NewTable("KEY", "VALUE")
	if c == nil {
		return t
	}
	self, bound := c.Self(), c.Bound()
	data, err := filepath.Abs(c.Data)
	if err != nil {
		data = c.Data
	}
	t.Rows = [][]any{
		{"host", c.Host}, {"role", self.Role}, {"domain", self.Domain}, {"data", data},
		{"api", self.API}, {"raft", self.Raft}, {"peer", self.Peer},
		{"listen.api", bound.API}, {"listen.raft", bound.Raft}, {"listen.peer", bound.Peer}, {"admin", c.Admin},
		{"memory", c.DescribeMemory()},
	}
	return t
}

func findingsOf(findings []yamlfile.Finding) *cli.Table {
	t := cli.NewTable("LEVEL", "LINE", "PROBLEM")
	for _, f := range findings {
		level := "warning"
		if f.Kind == yamlfile.Wrong {
			level = "error"
		}
		t.AddRow(level, f.Line, f.Text)
	}
	return t
}

func printConfig(a *cli.App, settings, problems *cli.Table) error {
	if a.JSON {
		values := map[string]any{}
		for _, row := range settings.Rows {
			values[row[0].(string)] = row[1]
		}
		list, err := problems.JSONArray()
		if err != nil {
			return err
		}
		return json.NewEncoder(cli.JSONWriter(a.Out)).Encode(
			map[string]any{"ok": len(problems.Rows) == 0, "settings": values, "problems": list})
	}
	gap := ""
	for _, t := range []*cli.Table{settings, problems} {
		if len(t.Rows) == 0 {
			continue
		}
		fmt.Fprint(a.Out, gap)
		if err := t.WriteText(a.Out); err != nil {
			return err
		}
		gap = "\n"
	}
	return nil
}
