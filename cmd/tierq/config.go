package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/node/yamlfile"
)

func configCommand(a *app) *cobra.Command {
	return parent("config", "check a host's configuration file", configCheck(a))
}

func configCheck(a *app) *cobra.Command {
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
				return usagef("%v", err)
			}
			if err := a.printConfig(settingsOf(cfg), findingsOf(findings)); err != nil {
				return err
			}
			if len(findings) > 0 {
				return checkFailedf("%s has %d problem(s); the first: %v",
					args[0], len(findings), findings[0])
			}
			return nil
		},
	}
}

// settingsOf lists what a host would use; nothing for a file that is not valid.
func settingsOf(c *node.Config) *table {
	t := newTable("KEY", "VALUE")
	if c == nil {
		return t
	}
	self, bound := c.Self(), c.Bound()
	data, err := filepath.Abs(c.Data)
	if err != nil {
		data = c.Data
	}
	t.rows = [][]any{
		{"host", c.Host}, {"role", self.Role}, {"domain", self.Domain}, {"data", data},
		{"api", self.API}, {"raft", self.Raft}, {"peer", self.Peer},
		{"listen.api", bound.API}, {"listen.raft", bound.Raft}, {"listen.peer", bound.Peer}, {"admin", c.Admin},
		{"memory", c.DescribeMemory()},
	}
	return t
}

func findingsOf(findings []yamlfile.Finding) *table {
	t := newTable("LEVEL", "LINE", "PROBLEM")
	for _, f := range findings {
		level := "warning"
		if f.Kind == yamlfile.Wrong {
			level = "error"
		}
		t.add(level, f.Line, f.Text)
	}
	return t
}

func (a *app) printConfig(settings, problems *table) error {
	if a.json {
		values := map[string]any{}
		for _, row := range settings.rows {
			values[row[0].(string)] = row[1]
		}
		list, err := problems.array()
		if err != nil {
			return err
		}
		return json.NewEncoder(jsonWriter(a.out)).Encode(
			map[string]any{"ok": len(problems.rows) == 0, "settings": values, "problems": list})
	}
	gap := ""
	for _, t := range []*table{settings, problems} {
		if len(t.rows) == 0 {
			continue
		}
		fmt.Fprint(a.out, gap)
		if err := t.writeText(a.out); err != nil {
			return err
		}
		gap = "\n"
	}
	return nil
}
