// Package library uses TierQ as another module does. It runs the files of docs/use/test-a-worker.md there.
package library

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"go/format"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

// maxWorkerLines bounds the worker's whole file after gofmt, with imports and empty lines.
const maxWorkerLines = 30

var namedBlock = regexp.MustCompile("(?ms)^```go (\\w+\\.go)\n(.*?)^```$")

// pageFiles returns the page's blocks by the file names on their fences.
func pageFiles(t *testing.T) map[string]string {
	files := map[string]string{}
	for _, m := range namedBlock.FindAllStringSubmatch(read(t, "../../docs/use/test-a-worker.md"), -1) {
		files[m[1]] = m[2]
	}
	require.Len(t, files, 3)
	return files
}

func TestWorkerIsShort(t *testing.T) {
	files := pageFiles(t)
	for name, text := range files {
		formatted, err := format.Source([]byte(text))
		require.NoError(t, err, name)
		require.Equal(t, string(formatted), text, name)
	}
	lines := strings.Count(files["main.go"], "\n")
	t.Logf("main.go has %d lines", lines)
	require.LessOrEqual(t, lines, maxWorkerLines)
}

func TestWorkerInAnotherModule(t *testing.T) {
	testtier.Integration(t, "the compiler")
	files := pageFiles(t)
	files["limit_test.go"] = read(t, "testdata/limit_test.go")
	dir := newModule(t, files)

	out := run(t, dir, nil, "go", "test", "-v", "-count=1", "-vet=off", quickLink)
	t.Log("\n" + out)
	for _, name := range []string{"TestWelcome", "TestJobOutlivesAHost", "TestHandlerHasATimeLimitAndASpan"} {
		require.Contains(t, out, "--- PASS: "+name)
	}
	run(t, dir, nil, "go", "build", "-o", "worker", quickLink)
	runUntilSignal(t, filepath.Join(dir, "worker"))
}

const quickLink = "-ldflags=-s -w"

// runUntilSignal gives the program a job, and then SIGTERM. The job must be finished, and the exit clean.
func runUntilSignal(t *testing.T, program string) {
	h := nodetest.New(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, h.Client.EnsureQueue(ctx, "mail", client.QueueSpec{}))
	_, err := jobs.Kind[any]("welcome").Enqueue(ctx, jobs.Queue{Client: h.Client, Name: "mail"},
		map[string]string{"To": "ada"})
	require.NoError(t, err)

	cmd := exec.CommandContext(ctx, program, h.Addr)
	log, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	for lines := bufio.NewScanner(log); !strings.HasSuffix(lines.Text(), "welcome, ada"); {
		require.True(t, lines.Scan(), "the worker has ended without running the job")
		t.Log(lines.Text())
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, cmd.Wait())
	groups, err := h.Client.ListGroups(ctx, "mail")
	require.NoError(t, err)
	require.EqualValues(t, 1, groups[0].Acked)
}

const (
	tierq   = "github.com/tierq/tierq"
	version = "v0.0.1"
)

var compileFetched = flag.Bool("fetched", false, "compile the fetched copy of TierQ, which takes 30 s more")

// newModule returns a module of some files that requires TierQ, as the go command has fetched it from a git URL.
//
// The build cache goes by directories. So the compiler reads the checkout in place of the fetched copy, once each file
// that it needs has been found equal in both.
func newModule(t *testing.T, files map[string]string) string {
	dir, fetched := t.TempDir(), fetch(t)
	for name, text := range files {
		write(t, filepath.Join(dir, name), text)
	}
	write(t, filepath.Join(dir, "go.sum"), read(t, "../../go.sum")) // spares the checksum database
	run(t, dir, nil, "go", "mod", "init", "example.com/mailer")
	run(t, dir, nil, "go", "mod", "edit", "-require="+tierq+"@"+version, "-replace="+tierq+"="+fetched)
	ofFetched := sources(t, dir, fetched)
	require.Contains(t, ofFetched, "node/nodetest/nodetest.go")
	if *compileFetched {
		return dir
	}
	checkout, err := filepath.Abs("../..")
	require.NoError(t, err)
	run(t, dir, nil, "go", "mod", "edit", "-replace="+tierq+"="+checkout)
	require.Equal(t, ofFetched, sources(t, dir, checkout))
	return dir
}

// sources completes the go.mod in dir, and returns a hash of each file below root that the module's tests are built of.
func sources(t *testing.T, dir, root string) map[string][sha256.Size]byte {
	const each = `{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{range .EmbedFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}`
	hashes := map[string][sha256.Size]byte{}
	for path := range strings.SplitSeq(run(t, dir, nil, "go", "list", "-mod=mod", "-deps", "-test", "-f", each), "\n") {
		if name, ok := strings.CutPrefix(path, root+"/"); ok && !strings.HasPrefix(path, dir) {
			hashes[name] = sha256.Sum256([]byte(read(t, path)))
		}
	}
	return hashes
}

// fetch returns the directory into which the go command has fetched the working tree. The version exists nowhere else,
// so the machine's module cache must not get it.
func fetch(t *testing.T) string {
	var fetched struct{ Dir string }
	require.NoError(t, json.Unmarshal([]byte(run(t, t.TempDir(), []string{
		"GOMODCACHE=" + t.TempDir(), "GOFLAGS=-modcacherw", "GONOSUMDB=" + tierq, "GONOPROXY=" + tierq,
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + publish(t) + ".insteadOf",
		"GIT_CONFIG_VALUE_0=https://" + tierq,
	}, "go", "mod", "download", "-json", tierq+"@"+version)), &fetched))
	return fetched.Dir
}

// publish commits the working tree, without what git ignores, to a new repository, and returns that repository.
func publish(t *testing.T) string {
	repository := t.TempDir()
	git := func(args ...string) {
		run(t, "../..", nil, "git", append([]string{"--git-dir=" + repository, "--work-tree=.",
			"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "gc.auto=0",
			"-c", "maintenance.auto=false"}, args...)...)
	}
	run(t, repository, nil, "git", "init", "--bare")
	git("add", "--all")
	git("commit", "--message=test")
	git("tag", version)
	return repository
}

// run returns a command's standard output. Git gets no configuration of the user's, and no network.
func run(t *testing.T, dir string, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOWORK=off",
		"GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1", "GIT_ALLOW_PROTOCOL=file")
	cmd.Env = append(cmd.Env, env...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%v\n%s%s", cmd, out, &stderr)
	return string(out)
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
}
