package scenario

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	fence = regexp.MustCompile("(?ms)^```(sh|go|text output)\n(.*?)^```$")
	// logTime is a time as the packages log and log/slog write it.
	logTime = regexp.MustCompile(`\d{4}[/-]\d\d[/-]\d\d[ T]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)?`)
)

// A block is what a page shows between two fences: commands, or a whole Go program.
type block struct {
	language, text string
	// output is the next fence, if that is marked "text output". The block must print these lines in this order; it
	// may print other lines and other times.
	output []string
	// build returns the path of a Go block's program.
	build func() (string, error)
}

func blocksOf(page string) (blocks []block) {
	for _, m := range fence.FindAllStringSubmatch(page, -1) {
		if m[1] == "text output" {
			blocks[len(blocks)-1].output = strings.Split(timeless(strings.TrimSpace(m[2])), "\n")
		} else {
			blocks = append(blocks, block{language: m[1], text: m[2]})
		}
	}
	return blocks
}

func timeless(text string) string { return logTime.ReplaceAllString(text, "TIME") }

// isWorker reports whether b runs until it gets a signal.
func (b block) isWorker() bool { return b.language == "go" && strings.Contains(b.text, "jobs.Worker{") }

// builder returns a function that builds b's program once, within this module, whose client the program imports.
func (b block) builder(t *testing.T) func() (string, error) {
	dir := t.TempDir()
	file, program := filepath.Join(dir, "main.go"), filepath.Join(dir, "main")
	require.NoError(t, os.WriteFile(file, []byte(b.text), 0o600))
	return sync.OnceValues(func() (string, error) {
		// `go run` would not pass a signal on.
		build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", program, file)
		if out, err := build.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%w\n%s", err, out)
		}
		return program, nil
	})
}

// command runs b: a program after its build, or commands in an empty directory.
func (b block) command(ctx context.Context, t *testing.T, bash string) *exec.Cmd {
	if b.language == "go" {
		program, err := b.build()
		require.NoError(t, err, b.text)
		return exec.CommandContext(ctx, program)
	}
	cmd := exec.CommandContext(ctx, bash, "-eu", "-o", "pipefail", "-x", "-c", b.text)
	cmd.Dir = t.TempDir()
	return cmd
}

// run requires b's output and a clean exit of b's command. A worker gets SIGTERM when its output has appeared.
func (b block) run(t *testing.T, cmd *exec.Cmd) {
	require.False(t, b.isWorker() && len(b.output) == 0, "the page must show the output of its worker")
	pipe, err := cmd.StdoutPipe()
	require.NoError(t, err)
	cmd.Stderr = cmd.Stdout
	require.NoError(t, cmd.Start())
	var out strings.Builder
	missing := b.output
	for lines := bufio.NewReader(pipe); err == nil; {
		var line string
		line, err = lines.ReadString('\n')
		out.WriteString(line)
		if len(missing) > 0 && timeless(strings.TrimSuffix(line, "\n")) == missing[0] {
			if missing = missing[1:]; len(missing) == 0 && b.isWorker() {
				require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			}
		}
	}
	err = cmd.Wait()
	require.Empty(t, missing, "the output lacks these lines (%v)\n%s\n%s", err, b.text, &out)
	require.NoError(t, err, "%s\n%s", b.text, &out)
	t.Log("\n" + out.String())
}
