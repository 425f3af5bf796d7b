package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

func TestTokenForSQS(t *testing.T) { fleettest.Run(t, testTokenForSQS) }

func testTokenForSQS(t *testing.T) {
	f := openTokenFleet(t)
	made := f.rows("access_key_id secret_access_key token", "token create default --role produce --sqs")[0]
	require.Regexp(t, `^[A-Z0-9]{20} [A-Z0-9]{40} tierq-`, made)
	f.token("default", "consume")
	require.ElementsMatch(t, []string{"produce true " + strings.Fields(made)[0], "consume false "},
		f.rows("roles sqs access_key_id", "token list"))

	file := f.path("app")
	_, refusal, exit := f.run("token create default --role operator --sqs --file", file)
	require.Equal(t, exitUsage, exit)
	require.Contains(t, refusal, "operator's token")
	out, _ := f.ok("token create default --role admin --sqs --file", file)
	requirePrivateFile(t, file+".aws")
	saved, err := os.ReadFile(file + ".aws")
	require.NoError(t, err)
	require.Regexp(t, `^\[default\]\naws_access_key_id = \w{20}\naws_secret_access_key = \w{40}\n$`, string(saved))
	require.NotContains(t, out, strings.Fields(string(saved))[6])
	f.await("FLEET", "status --token-file", file)
}
