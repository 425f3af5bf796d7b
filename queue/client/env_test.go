package client

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

// optionsIn returns the options of an environment that has only these variables of TierQ.
func optionsIn(t *testing.T, env ...string) (Options, error) {
	for _, name := range strings.Fields("ADDR TOKEN TOKEN_FILE TENANT CA CERT CERT_KEY SERVER_NAME") {
		t.Setenv("TIERQ_"+name, "")
	}
	for _, pair := range env {
		name, value, _ := strings.Cut(pair, "=")
		t.Setenv(name, value)
	}
	return OptionsFromEnv()
}

func TestEnvNamesTheConnection(t *testing.T) {
	o, err := optionsIn(t)
	require.NoError(t, err)
	require.Equal(t, Options{Addrs: []string{"127.0.0.1:7188"}}, o)

	o, err = optionsIn(t, "TIERQ_ADDR=a:1, b:2,", "TIERQ_TOKEN=secret\n", "TIERQ_TENANT=acme")
	require.NoError(t, err)
	require.Equal(t, Options{Addrs: []string{"a:1", "b:2"}, Token: "secret", Tenant: "acme"}, o)
}

func TestEnvTurnsTLSOn(t *testing.T) {
	o, err := optionsIn(t, "TIERQ_ADDR=https://a/,https://[::1],https://b:2,c:3")
	require.NoError(t, err)
	require.Nil(t, o.TLS.Client("a").RootCAs, "the system's roots")
	var addrs []string
	for _, a := range o.Addrs {
		addrs = append(addrs, normalAddr(a))
	}
	require.Equal(t, []string{"a:443", "[::1]:443", "b:2", "c:3"}, addrs)

	o, err = optionsIn(t, "TIERQ_SERVER_NAME=fleet")
	require.NoError(t, err)
	require.Equal(t, "fleet", o.TLS.Client("a").ServerName)
}

func TestEnvTokenFileIsReadAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte("# for the worker\nfirst\n"), 0o600))
	o, err := optionsIn(t, "TIERQ_TOKEN_FILE="+file, "TIERQ_TOKEN=unused")
	require.NoError(t, err)
	require.Equal(t, "first", o.Token)
	require.NoError(t, os.WriteFile(file, []byte("second # renewed"), 0o600))
	token, err := o.TokenSource(t.Context())
	require.NoError(t, err)
	require.Equal(t, "second", token)
}

func TestEnvErrorsNameTheVariable(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	for env, want := range map[string]string{
		"TIERQ_ADDR=a":                      `TIERQ_ADDR: address "a" is not host:port`,
		"TIERQ_ADDR=,":                      "TIERQ_ADDR: no address",
		"TIERQ_ADDR=https://a/tierq":        "is not host:port",
		"TIERQ_ADDR=https://a:1,http://b:1": "TIERQ_ADDR: an address begins with http://",
		"TIERQ_TOKEN=two words":             "TIERQ_TOKEN has a second word",
		"TIERQ_TOKEN_FILE=" + missing:       "TIERQ_TOKEN_FILE: open ",
		"TIERQ_CA=" + missing:               "TIERQ_CA: ",
		"TIERQ_CERT=" + missing:             "TIERQ_CERT_KEY: no file is named",
	} {
		_, err := optionsIn(t, env)
		require.ErrorContains(t, err, want)
		require.True(t, code.Is(err, code.InvalidArgument))
	}
}
