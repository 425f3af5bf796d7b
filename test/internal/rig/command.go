//go:build linux

package rig

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The exit codes of the command line.
const (
	ExitUsage       = 2
	ExitUnreachable = 3
	ExitRefused     = 4
)

// CLITime bounds a command that answers in well below a second. The bound leaves room for a busy machine.
const CLITime = 90 * time.Second

// Outcome is the exit status and the output of a command that has ended.
type Outcome struct {
	Exit           int
	Stdout, Stderr string
}

// CLI runs the binary with stdin until it ends, or fails the test when it hangs.
func CLI(t *testing.T, within time.Duration, stdin []byte, args ...string) Outcome {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	cmd := exec.CommandContext(ctx, Program(t), args...)
	cmd.Dir = t.TempDir()
	var stdout, stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(stdin), &stdout, &stderr
	err := cmd.Run()
	r := Outcome{Stdout: stdout.String(), Stderr: stderr.String()}
	var ee *exec.ExitError
	switch {
	case ctx.Err() != nil:
		t.Fatalf("tierq %s hung for %v; stdout %q stderr %q", strings.Join(args, " "), within, r.Stdout, r.Stderr)
	case errors.As(err, &ee):
		r.Exit = ee.ExitCode()
	case err != nil:
		t.Fatal(err)
	}
	return r
}

// Command runs a command against a host, and returns what it printed.
func (f *Fleet) Command(at *Host, args ...string) string {
	f.T.Helper()
	r := CLI(f.T, 5*time.Minute, nil, append(args, "--addr", at.API, "--timeout", "3m")...)
	require.Zero(f.T, r.Exit, "tierq %v: %s%s", args, r.Stdout, r.Stderr)
	return r.Stdout
}
