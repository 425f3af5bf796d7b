package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestConfigCheck(t *testing.T) {
	const good = `host: "1"
listen: {api: localhost:9}
hosts:
  - {id: 1, raft: 127.0.0.1:1, peer: 127.0.0.1:2, api: a.example:3}
  - {id: 2, raft: 127.0.0.1:4, peer: 127.0.0.1:5, api: b.example:3}
  - {id: 3, role: witness, raft: 127.0.0.1:7, peer: 127.0.0.1:8}
`
	dir := t.TempDir()
	t.Chdir(dir)
	check := func(more string, flags ...string) (string, int) {
		require.NoError(t, os.WriteFile("host.yaml", []byte(good+more), 0o600))
		var out, errs bytes.Buffer
		exit := run(t.Context(), append([]string{"config", "check", "host.yaml"}, flags...), nil, &out, &errs)
		return out.String(), exit
	}
	out, exit := check("")
	require.Equal(t, exitOK, exit, out)
	require.Regexp(t, `(?s)data +/.*/tierq-data\napi +a.example:3\n.*listen.api +localhost:9\n`, out)

	for more, want := range map[string]string{
		"low_space_bytes: 1.5\n---\nlog: debug": `(?s)admin.*warning +7 +low_space_bytes.*warning +8 +a second YAML`,
		"colour: red\nlog: []":                  `(?s)^LEVEL.*error +7 +unknown key.*error +8 +log`,
		"api_tls: {cert: c.pem, key: k.pem}":    `error +7 +api_tls.cert.*c.pem`,
		"auth: {operator_token_file: none}":     `error +7 +auth.operator_token_file: open none`,
		"data: s3://bucket":                     `warning +7 +data: .* is taken as a local path`,
		"data: host.yaml":                       `error +7 +data: .* is a file`,
	} {
		out, exit := check(more)
		assert.Equal(t, exitRefused, exit, more)
		assert.Regexp(t, want, out)
	}

	out, _ = check("low_space_bytes: 010", "--json")
	var report struct {
		OK       bool
		Settings map[string]any
		Problems []struct {
			Level string
			Line  int
		}
	}
	require.NoError(t, json.Unmarshal([]byte(out), &report))
	require.False(t, report.OK)
	require.Equal(t, filepath.Join(dir, "tierq-data"), report.Settings["data"])
	require.Len(t, report.Problems, 1)
	require.Equal(t, "warning", report.Problems[0].Level)
	require.Equal(t, 7, report.Problems[0].Line)

	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, left, 1, "the check makes nothing")
}
