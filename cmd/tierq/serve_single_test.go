package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

func TestServeSingleRefusesWrongFlags(t *testing.T) {
	fleettest.Run(t, testServeSingleRefusesWrongFlags)
}

func testServeSingleRefusesWrongFlags(t *testing.T) {
	s, dir := newShell(t, 1), filepath.Join(t.TempDir(), "data")
	for flags, want := range map[string]string{
		"":                                        "--single --data DIR",
		"--single":                                "give --data",
		"--data DIR":                              "add --single",
		"--config host.yaml --api localhost:1":    "set it in the file",
		"--single --data DIR --config host.yaml":  "`single: true`",
		"--single --data DIR --api 7188":          `--api: "7188" is not HOST:PORT`,
		"--single --data DIR --api [::1]:65536":   `--api: "[::1]:65536" is not HOST:PORT`,
		"--single --data DIR --api 0.0.0.0:7188":  "add --insecure",
		"--single --data DIR --admin [::]:7191":   "--admin: [::]:7191 is not a loopback address",
		"--single --data DIR --admin localhost:x": `--admin: "localhost:x" is not HOST:PORT`,
	} {
		args := []string{"serve"}
		for _, arg := range strings.Fields(flags) {
			args = append(args, strings.ReplaceAll(arg, "DIR", dir))
		}
		_, said, exit := s.run(args...)
		require.Equal(t, exitUsage, exit, flags)
		require.Contains(t, said, want, flags)
		require.NoDirExists(t, dir)
	}
}
