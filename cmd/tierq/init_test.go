package main

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestInitOnOneMachine(t *testing.T) {
	t.Chdir(t.TempDir())
	tierq := func(line string, args ...string) (string, int) {
		var out bytes.Buffer
		exit := run(t.Context(), append(strings.Fields(line), args...), nil, &out, &out)
		return out.String(), exit
	}
	for line, want := range map[string]string{
		"init q1 q2 q3":                     "--full q1,q2 --witness q3",
		"init --full a,b,c --dir s3://keys": "is a URL or a remote",
		"init --full a,b,c --dir=":          "--dir is empty",
		"init renew":                        "name the directory that `tierq init` has written",
	} {
		out, exit := tierq(line)
		assert.Equal(t, exitUsage, exit, line)
		assert.Contains(t, out, want)
	}
	left, err := os.ReadDir(".")
	require.NoError(t, err)
	require.Empty(t, left)

	out, exit := tierq("init --full localhost,localhost --witness localhost --dir", "my fleet")
	require.Equal(t, exitOK, exit, out)
	assert.Contains(t, out, "\n  tierq witness --config 'my fleet/hosts/host-3/host.yaml'")
	assert.Contains(t, out, "\n  . 'my fleet/operator/env'\n")

	out, exit = tierq("init add --full localhost --json --dir", "my fleet")
	require.Equal(t, exitOK, exit, out)
	var added []struct{ API, Folder string }
	require.NoError(t, json.Unmarshal([]byte(out), &added))
	require.Equal(t, "localhost:7488", added[0].API)
	out, exit = tierq("config check", added[0].Folder+"/host.yaml")
	require.Equal(t, exitOK, exit, out)
	assert.Regexp(t, "data +/.*/my fleet/hosts/host-4/data\n", out)

	require.NoError(t, os.RemoveAll("my fleet/hosts/host-1"))
	out, _ = tierq("init add --full localhost --dir", "my fleet")
	assert.Contains(t, out, "client.env now lists localhost:7288,localhost:7488,localhost:7588: give it to all applic")
	assert.Contains(t, out, "\n  . 'my fleet/operator/env'\n")
	require.NoError(t, os.RemoveAll("my fleet/hosts/host-2"))
	out, _ = tierq("init renew --dir", "my fleet")
	assert.Contains(t, out, "operator/env now lists localhost:7488,localhost:7588: read it again")
	out, _ = tierq("init renew --dir", "my fleet")
	assert.NotContains(t, out, "env")
}
