package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/internal/timetable"
)

func versionCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "print this program's version; `tierq status` shows a host's version",
		Long: "Print this program's version; `tierq status` shows a host's version. --json adds the version and\n" +
			"the source of the time zone database that the program uses on this machine.",
		RunE: func(*cobra.Command, []string) error {
			if a.json {
				t := newTable("VERSION", "TZDATA", "TZDATA_SOURCE")
				t.add(versionText(), timetable.Zones().Version, timetable.Zones().Source)
				return a.printOne(t)
			}
			_, err := fmt.Fprintln(a.out, "tierq version", versionText())
			return err
		},
	}
}
