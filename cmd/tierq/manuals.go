//go:build generate

package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// The build tag keeps this command, and the Markdown renderer that it needs, out of the shipped program.
func init() { commands = append(commands, manualsCommand) }

func manualsCommand(*cli.App) *cobra.Command {
	return &cobra.Command{
		Use:    "write-manuals DIR",
		Short:  "write the man pages and the shells' completions of a release",
		Hidden: true,
		RunE: func(c *cobra.Command, args []string) error {
			completions, man := filepath.Join(args[0], "completions"), filepath.Join(args[0], "man")
			if err := errors.Join(os.MkdirAll(completions, 0o755), os.MkdirAll(man, 0o755)); err != nil {
				return err
			}
			root := c.Root()
			root.PersistentFlags().VisitAll(escapeFlag)
			return errors.Join(
				root.GenBashCompletionFileV2(filepath.Join(completions, "tierq.bash"), true),
				root.GenZshCompletionFile(filepath.Join(completions, "_tierq")),
				root.GenFishCompletionFile(filepath.Join(completions, "tierq.fish"), true),
				writeManPages(root, man),
			)
		},
	}
}

// escapeMarkdown keeps the help's plain text from being read as emphasis or HTML.
var escapeMarkdown = strings.NewReplacer("*", `\*`, "<", `\<`).Replace

func escapeFlag(f *pflag.Flag) { f.Usage = escapeMarkdown(f.Usage) }

// writeManPages writes the compressed pages of a command and of those below. SOURCE_DATE_EPOCH dates the pages.
func writeManPages(c *cobra.Command, dir string) error {
	c.DisableAutoGenTag = true
	c.Long = escapeMarkdown(c.Long)
	c.LocalNonPersistentFlags().VisitAll(escapeFlag)
	var page bytes.Buffer
	z, err := gzip.NewWriterLevel(&page, gzip.BestCompression)
	if err != nil {
		return err
	}
	header := &doc.GenManHeader{Section: "1", Source: "TierQ", Manual: "TierQ Manual"}
	if err := errors.Join(doc.GenMan(c, header, z), z.Close()); err != nil {
		return err
	}
	name := strings.ReplaceAll(c.CommandPath(), " ", "-") + ".1.gz"
	err = os.WriteFile(filepath.Join(dir, name), page.Bytes(), 0o644)
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			err = errors.Join(err, writeManPages(sub, dir))
		}
	}
	return err
}
