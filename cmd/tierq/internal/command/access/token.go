package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/node"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func tokenCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("token", "manage the access tokens of clients",
		tokenCreate(a), tokenList(a), tokenDescribe(a), tokenRevoke(a), tokenGenerate(a))
}

const tokenFileHelp = "write the token to this new file, which only you can read, instead of printing it"

func tokenCreate(a *cli.App) *cobra.Command {
	t := &tierqv1.Token{}
	var terms limitFlags
	var file string
	c := &cobra.Command{
		Use:   "create TENANT",
		Short: "create a token for a tenant; its secret is shown only once",
		RunE: func(cmd *cobra.Command, args []string) error {
			t.Tenant = args[0]
			if err := terms.apply(cmd, t); err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if t.Sqs {
					return createSigningToken(ctx, a, c, t, file)
				}
				var id uint64
				shown, err := a.IssueToken(file, func() (string, error) {
					res, err := c.CreateToken(ctx, t)
					id = res.GetId()
					return res.GetToken(), err
				})
				if err != nil {
					return err
				}
				out := cli.NewTable("TOKEN_ID", "TENANT", "ROLES", "TOKEN")
				out.AddRow(id, t.Tenant, strings.Join(t.Roles, ","), shown)
				return a.Print(withLimits(out, t))
			})
		},
	}
	c.Flags().StringSliceVar(&t.Roles, "role", nil,
		"roles of the token: produce, consume, admin (the whole tenant), operator (the whole fleet) or backup "+
			"(only saves, all tenants)")
	terms.add(c)
	c.Flags().StringVar(&t.Name, "name", "", "name that says what the token is for")
	c.Flags().BoolVar(&t.Sqs, "sqs", false, tokenSQSHelp)
	c.Flags().StringVar(&file, "file", "", tokenFileHelp)
	return c
}

func tokenList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "list the tokens, without their secrets",
		Long: "List the tokens. The fleet does not store their secrets, so it cannot show them. An expired token\n" +
			"stays in the list for a week.",
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, _ []string) error {
			ts, err := listTokens(ctx, a, c)
			if err != nil {
				return err
			}
			return a.Print(tokenTable(ts))
		}),
	}
}

func listTokens(ctx context.Context, a *cli.App, c *client.Client) ([]*tierqv1.Token, error) {
	if err := a.CheckTenant(ctx, c); err != nil {
		return nil, err
	}
	ts, err := c.ListTokens(ctx)
	if err == nil {
		a.NoteStaleCatalog(ctx, c)
	}
	return ts, err
}

func tokenTable(ts []*tierqv1.Token) *cli.Table {
	out := cli.NewTable("TOKEN_ID", "TENANT", "ROLES", "NAME", "SQS", "ACCESS_KEY_ID", "GRANTS", "EXPIRES", "EXPIRED")
	for _, t := range ts {
		grants, expires := limitCells(t)
		out.AddRow(t.Id, t.Tenant, strings.Join(t.Roles, ","), t.Name, t.Sqs, t.AccessKeyId,
			grants, expires, hasExpired(t))
	}
	return out
}

func tokenID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, cli.Usagef("token %.80q: use the token's id, a number that `tierq token list` shows", text)
	}
	return id, nil
}

func tokenDescribe(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "describe TOKEN_ID",
		Short: "show a token's tenant, roles and expiry",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := tokenID(args[0])
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				ts, err := listTokens(ctx, a, c)
				if ts = slices.DeleteFunc(ts, func(t *tierqv1.Token) bool { return t.Id != id }); len(ts) == 0 {
					return cmp.Or(err, cli.CheckFailedf("there is no token %d: check the id", id))
				}
				return a.PrintVertical(tokenTable(ts))
			})
		},
	}
}

func tokenRevoke(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke TOKEN_ID",
		Short: "revoke a token, so that the fleet refuses it",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := tokenID(args[0])
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(),
				func(ctx context.Context, c *client.Client) error { return c.RevokeToken(ctx, id) })
		},
	}
}

func tokenGenerate(a *cli.App) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use:   "generate",
		Short: "generate a random operator token for a host's auth.operator_token_file",
		Long: "Generate a random token. The token has no effect until auth.operator_token_file in a host's\n" +
			"configuration names a file that contains it. A client with that token is then an operator, and can\n" +
			"create the other tokens.",
		RunE: func(*cobra.Command, []string) error {
			shown, err := a.IssueToken(file, func() (string, error) { return node.NewOperatorToken(), nil })
			if err == nil && file == "" {
				_, err = fmt.Fprintln(a.Out, shown)
			}
			return err
		},
	}
	c.Flags().StringVar(&file, "file", "", tokenFileHelp)
	return c
}
