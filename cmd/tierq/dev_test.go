package main

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDevPrintsCommandsThatWork(t *testing.T) {
	d := startDev(t, 1024)
	_, printed, _ := strings.Cut(d.log(), "Try in another terminal")
	commands := regexp.MustCompile(`(?m)^  (\S.*)$`).FindAllStringSubmatch(printed, -1)
	require.Len(t, commands, 5)
	var all []byte
	for _, command := range commands {
		sh := exec.CommandContext(t.Context(), "sh", "-c", command[1]+" --timeout 1m")
		sh.Env = append(os.Environ(), openFilesEnv+"=1024")
		_, err := sh.StdinPipe()
		require.NoError(t, err)
		out, err := sh.CombinedOutput()
		require.NoError(t, err, "%s: %s", command[1], out)
		all = append(all, out...)
	}
	require.Contains(t, string(all), "hello")
}

func TestDevRefusesOpenPortsWithoutInsecure(t *testing.T) {
	for flags, want := range map[string]string{
		"--api 0.0.0.0:7188": "--api: 0.0.0.0:7188 is not a loopback .* add --insecure",
		"--admin :7191":      "--admin: :7191 is not a loopback .* add --insecure",
		"--api 7188":         `--api: "7188" is not HOST:PORT`,
	} {
		var out bytes.Buffer
		dir := t.TempDir() + "/data"
		args := append([]string{"dev", "--dir", dir}, strings.Fields(flags)...)
		assert.Equal(t, exitUsage, run(t.Context(), args, nil, &out, &out))
		assert.Regexp(t, want, out.String())
		assert.NoDirExists(t, dir)
	}
}
