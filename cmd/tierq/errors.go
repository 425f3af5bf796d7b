package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/queue/code"
)

func errorsCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "errors",
		Short: "list all error codes, their meaning, and how a client should react",
		RunE: func(*cobra.Command, []string) error {
			t := cli.NewTable("CODE", "NAME", "CLASS", "TEXT")
			for _, i := range code.All() {
				t.AddRow(fmt.Sprintf("0x%04x", uint16(i.Code)), i.Name, i.Class.Label(), i.Text)
			}
			return a.Print(t)
		},
	}
}
