package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
)

// requireUsage runs a line that must be refused before any host is asked.
func requireUsage(t *testing.T, want, line string, args ...string) {
	t.Helper()
	_, refusal, exit := (&tokenFleet{t: t, api: freeport.For(t), dir: t.TempDir()}).run(line, args...)
	require.Equal(t, exitUsage, exit, line)
	require.Contains(t, refusal, want, line)
}

func TestWrongTermsOfAToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	for flags, want := range map[string]string{
		"":                             "give --role",
		"--allow=":                     "--allow ROLE:QUEUE",
		"--role admin --allow=":        "cannot be combined",
		"--role admin --allow admin:a": "cannot be combined",
		"--allow orders":               `--allow: "orders": write ROLE:QUEUE`,
		"--allow operator:a":           "produce, consume or admin",
		"--allow consume:*-mail":       "only the last character",
		"--role admin --expires=":      `--expires "" is not a time: say how long`,
		"--role admin --expires 90":    "write 90s, 90m, 90h or 90d",
		"--role admin --expires 0":     "leave the flag out",
		"--role admin --expires 3661d": "1s to 3660d",
		"--role admin --expires 2001-01-01T00:00:00Z": "from now",
		strings.Repeat("--allow admin:a ", 33):        "at most 32",
	} {
		requireUsage(t, want, "token create acme "+flags, "--file", file)
		require.NoFileExists(t, file)
	}
}

func TestTermsOfAToken(t *testing.T) { fleettest.Run(t, testTermsOfAToken) }

func testTermsOfAToken(t *testing.T) {
	f := openTokenFleet(t)
	end := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	terms := "consume:mail-*,produce:orders " + end
	for _, sqs := range []string{"--sqs=false", "--sqs"} {
		require.Equal(t, []string{terms}, f.rows("grants expires",
			"token create default --allow produce:orders --allow consume:mail-* --expires", end, sqs))
	}
	out, _ := f.ok("token create default --role admin")
	require.Regexp(t, `TOKEN\n.* tierq-\w+\n$`, out)
	require.ElementsMatch(t, []string{terms + " false", terms + " false", " <nil> false"},
		f.rows("grants expires expired", "token list"))

	f.await("EXPIRES", "token create default --role admin --name brief --expires 1s")
	f.await(`brief .*Z +yes\n`, "token list")
}
