package compat

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node"
	built "github.com/tierq/tierq/test/internal/program"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "3") // All fleets run in this process, and three of them fill two cores.
	m.Run()
}

// program is a tierq binary, and the fleet that its commands go to.
type program struct {
	path, addr string
	token      string  // the operator's, if the fleet demands tokens
	release    release // in whose directory the commands run
	restored   bool    // the queues come from a backup, which gives the messages of SQS other ids
}

// present returns the program of this commit.
func present(t *testing.T, r release) program {
	testtier.Integration(t, "processes")
	t.Parallel()
	path, err := built.Path()
	require.NoError(t, err)
	return program{path: path, release: r}
}

// run returns what a command prints. The command must succeed.
func (p program) run(t *testing.T, args ...string) string {
	t.Helper()
	out, _ := p.runWithNotes(t, args...)
	return out
}

// runWithNotes also returns the command's standard error.
func (p program) runWithNotes(t *testing.T, args ...string) (string, string) {
	t.Helper()
	if p.addr != "" {
		args = append([]string{"--addr", p.addr, "--timeout", "60s", "--json"}, args...)
	}
	var stderr bytes.Buffer
	cmd := exec.Command(p.path, args...)
	cmd.Env, cmd.Stderr = []string{}, &stderr // TIERQ_ADDR and the like would change defaults
	if cmd.Dir = p.release.path(""); p.token != "" {
		cmd.Env = []string{"TIERQ_TOKEN=" + p.token}
	}
	out, err := cmd.Output()
	if err != nil {
		t.Log(load())
	}
	require.NoError(t, err, "tierq %s\n%s%s", strings.Join(args, " "), out, &stderr)
	return string(out), stderr.String()
}

// load tells a starved machine from a fleet that hangs or spins. Only Linux has the files.
func load() string {
	text := fmt.Sprintln(runtime.NumGoroutine(), "goroutines")
	for _, name := range []string{"loadavg", "pressure/cpu", "pressure/io", "pressure/memory"} {
		if figures, err := os.ReadFile("/proc/" + name); err == nil {
			text += name + ": " + string(figures)
		}
	}
	return text
}

// demandTokens makes an operator's token for the following commands, and returns the hosts' setting for that token.
func (p *program) demandTokens(t *testing.T) *node.AuthConfig {
	file := filepath.Join(t.TempDir(), "operator.token")
	p.run(t, "token", "generate", "--file", file)
	p.token = lines(t, file)[0]
	return &node.AuthConfig{Required: true, OperatorTokenFile: file}
}

// lines returns the lines of a file, without comments and empty lines.
func lines(t *testing.T, name string) (all []string) {
	t.Helper()
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			all = append(all, line)
		}
	}
	require.NotEmpty(t, all, name)
	return all
}
