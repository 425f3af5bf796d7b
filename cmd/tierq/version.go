package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

func versionCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "print this program's version; `tierq status` shows a host's version",
		RunE: func(*cobra.Command, []string) error {
			if a.json {
				t := newTable("VERSION")
				t.add(versionText())
				return a.printOne(t)
			}
			_, err := fmt.Fprintln(a.out, "tierq version", versionText())
			return err
		},
	}
}
