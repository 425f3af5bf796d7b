package queue

import (
	"context"

	"github.com/spf13/cobra"
	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/definitions"
)

func exportCommand(a *cli.App) *cobra.Command {
	var short bool
	c := &cobra.Command{
		Use:   "export",
		Short: "print the tenants, queues and groups as a YAML file for `tierq apply`",
		Long: "Print the definitions of tenants, queues, groups and schedules as a YAML file for `tierq apply`. The\n" +
			"file contains no messages and no tokens. An operator gets all tenants, or the tenant that --tenant\n" +
			"names. A tenant's token gets that tenant's queues.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withDefinitions(cmd.Context(), a, func(ctx context.Context, fleet definitions.Fleet) error {
				file, err := definitions.Export(ctx, fleet, short)
				if err != nil {
					return err
				}
				return printDefinitions(a, file)
			})
		},
	}
	c.Flags().BoolVar(&short, "short", false, "leave out options that have their default value")
	return c
}

// printDefinitions prints the definitions as YAML, or with --json as JSON with the same keys. `tierq apply` reads both
// forms.
func printDefinitions(a *cli.App, file *yaml.Node) error {
	encode := definitions.EncodeYAML
	if a.JSON {
		encode = definitions.EncodeJSON
	}
	text, err := encode(file)
	if err == nil {
		_, err = a.Out.Write(text)
	}
	return err
}
