package access

import (
	"context"
	"fmt"
	"strings"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

const tokenSQSHelp = "also create an access key for the SQS API and AWS SDKs; with --file, the key is written to the " +
	"credentials file FILE.aws"

// createSigningToken creates a token together with an access key for signing SQS requests. If file is set, the token
// goes to that file and the key to file.aws, and neither secret is printed.
func createSigningToken(ctx context.Context, a *cli.App, c *client.Client, t *tierqv1.Token, file string) error {
	var made *tierqv1.CreateTokenResponse
	var secret string
	create := func() (_ string, err error) {
		made, err = c.CreateToken(ctx, t)
		secret = made.GetSecretAccessKey()
		return fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key = %s",
			made.GetAccessKeyId(), secret), err
	}
	token, err := a.IssueToken(file, func() (_ string, err error) {
		if file == "" {
			_, err = create()
		} else {
			secret, err = a.IssueToken(file+".aws", create)
		}
		return made.GetToken(), err
	})
	if err != nil {
		return err
	}
	out := cli.NewTable("TOKEN_ID", "TENANT", "ROLES", "TOKEN", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY")
	out.AddRow(made.GetId(), t.Tenant, strings.Join(t.Roles, ","), token, made.GetAccessKeyId(), secret)
	return a.Print(withLimits(out, t))
}
