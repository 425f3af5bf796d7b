//go:build linux

package rig

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// OperatorToken is the token in the file of StartWithTokens.
var OperatorToken = fmt.Sprintf("tierq-%064x", 1)

// StartWithTokens starts three hosts that require tokens, and returns a client with the token of their file. The lines
// follow the keys of auth, so indented lines add to that section.
func StartWithTokens(t *testing.T, full int, lines string) (f *Fleet, operator *client.Client) {
	file := filepath.Join(t.TempDir(), "operator.token")
	if err := os.WriteFile(file, []byte(OperatorToken), 0o600); err != nil {
		t.Fatal(err)
	}
	f = StartConfigured(t, full, "auth:\n  required: true\n  operator_token_file: "+file+"\n"+lines)
	return f, f.Client(client.Options{Token: OperatorToken})
}

// NewToken makes a token, and waits until every full host takes the token.
func (f *Fleet) NewToken(operator *client.Client, t *tierqv1.Token) string {
	made, err := operator.CreateToken(f.T.Context(), t)
	if err != nil {
		f.T.Fatal(err)
	}
	for _, h := range f.Full() {
		c := f.Client(client.Options{Addrs: []string{h.API}, Token: made.GetToken()})
		Eventually(f.T, ReadyWithin, "the host knows the token", func() error {
			_, err := c.ListQueues(f.T.Context(), "")
			return err
		})
	}
	return made.GetToken()
}
