package main

import (
	"fmt"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/timetable"
)

func versionCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "print this program's version; `tierq status` shows a host's version",
		Long: "Print this program's version; `tierq status` shows a host's version. --json adds the version and\n" +
			"the source of the time zone database that the program uses on this machine.",
		RunE: func(*cobra.Command, []string) error {
			if a.JSON {
				t := cli.NewTable("VERSION", "TZDATA", "TZDATA_SOURCE")
				t.AddRow(versionText(), timetable.Zones().Version, timetable.Zones().Source)
				return a.PrintOne(t)
			}
			_, err := fmt.Fprintln(a.Out, "tierq version", versionText())
			return err
		},
	}
}

// version is set by the linker for releases: -ldflags "-X main.version=…".
var version = ""

func versionText() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "devel"
}
