//go:build sdk || record

package compat

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// presentPackages is the source of this commit's packages. The one for TypeScript must be built.
const presentPackages = "../../queue/sdk"

// language is one of the packages in queue/sdk.
type language struct{ name, extension, interpreter string }

var languages = []language{{"python", ".py", "python3"}, {"typescript", ".ts", "node"}}

// TestPackageNamesAreKept finds every fact that the programs in the folder sdk have printed for a release.
func TestPackageNamesAreKept(t *testing.T) {
	eachLanguage(t, func(t *testing.T, p program, l language) {
		now := newProject(t, presentPackages, p.release).output(t, l, "names")
		for _, fact := range lines(t, p.release.path(l.name+".txt")) {
			if !slices.Contains(now, fact) {
				t.Errorf("the release has `%s`, this commit has not", fact)
			}
		}
	})
}

// TestPackageTypesAreKept type-checks the programs that were written for a release.
func TestPackageTypesAreKept(t *testing.T) {
	eachLanguage(t, func(t *testing.T, p program, l language) {
		project := newProject(t, presentPackages, p.release)
		files, err := filepath.Glob(filepath.Join(project.dir, "*"+l.extension))
		require.NoError(t, err)
		check := exec.CommandContext(t.Context(), "mypy", files...)
		check.Dir = filepath.Join(project.packages, l.name) // has mypy's settings and cache
		if l.name == "typescript" {
			args := []string{"--noEmit", "--strict", "--target", "es2023", "--module", "nodenext", "--types", "node"}
			check = exec.CommandContext(t.Context(), filepath.Join(check.Dir, "node_modules/.bin/tsc"),
				append(args, files...)...)
			check.Dir = project.dir
		}
		out, err := check.CombinedOutput()
		require.NoError(t, err, "%s", out)
	})
}

// TestPackageProgramsKeepWorking runs the producer and the worker that were written for a release. Both languages must
// print the same lines, and leave the same state.
func TestPackageProgramsKeepWorking(t *testing.T) {
	eachLanguage(t, func(t *testing.T, p program, l language) {
		p.addr = open(t, singleOf(t.TempDir(), freeAddr(t)), time.Now().Add(-clockLead))
		project := newProject(t, presentPackages, p.release)
		project.addr = p.addr
		require.Equal(t, lines(t, p.release.path("producer.output.txt")), project.output(t, l, "producer", "jobs"))

		var out strings.Builder
		worker := project.command(t, l, "worker", "jobs")
		worker.Stdout = &out
		require.NoError(t, worker.Start())
		t.Cleanup(func() { _ = worker.Wait() })
		p.ask(t, "until unfinished:0 group list jobs")
		require.NoError(t, worker.Process.Signal(syscall.SIGTERM))
		require.NoError(t, worker.Wait())
		require.ElementsMatch(t, lines(t, p.release.path("worker.output.txt")), singleSpaced(out.String()))

		dead := p.ask(t, "dead list jobs --group workers")
		require.Len(t, dead, 1)
		require.Subset(t, dead[0], map[string]any{"key": "reject", "reason": "hopeless"})
	})
}

func eachLanguage(t *testing.T, test func(*testing.T, program, language)) {
	eachRelease(t, fourth, func(t *testing.T, p program) {
		for _, l := range languages {
			t.Run(l.name, func(t *testing.T) { test(t, p, l) })
		}
	})
}

// project is a user's folder, whose programs import the packages.
type project struct {
	dir      string
	packages string // a folder like queue/sdk
	addr     string
}

// newProject copies the programs of a release, and those that print the names.
func newProject(t *testing.T, packages string, r release) project {
	packages, err := filepath.Abs(packages)
	require.NoError(t, err)
	dir := t.TempDir()
	for _, l := range languages {
		for _, name := range []string{"sdk/names", r.path("producer"), r.path("worker")} {
			source, err := os.ReadFile(name + l.extension)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(dir, filepath.Base(name)+l.extension), source, 0o600))
		}
	}
	require.NoError(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte(`{"type": "module"}`), 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(dir, "node_modules"), 0o700))
	for name, target := range map[string]string{
		"tierq": ".", "typescript": "node_modules/typescript", "@types": "node_modules/@types",
	} {
		target = filepath.Join(packages, "typescript", target)
		require.NoError(t, os.Symlink(target, filepath.Join(dir, "node_modules", name)))
	}
	return project{dir: dir, packages: packages}
}

func (p project) command(t *testing.T, l language, name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, l.interpreter, append([]string{name + l.extension}, args...)...)
	cmd.Dir, cmd.Stderr = p.dir, t.Output()
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "TIERQ_ADDR=" + p.addr,
		"PYTHONPATH=" + filepath.Join(p.packages, "python/src"), "PYTHONDONTWRITEBYTECODE=1", "PYTHONUTF8=1",
	}
	return cmd
}

// output returns the lines that a program prints. The program must succeed.
func (p project) output(t *testing.T, l language, name string, args ...string) []string {
	t.Helper()
	out, err := p.command(t, l, name, args...).Output()
	require.NoError(t, err, "%s%s\n%s", name, l.extension, out)
	return singleSpaced(string(out))
}

func singleSpaced(text string) (all []string) {
	for line := range strings.Lines(text) {
		all = append(all, strings.Join(strings.Fields(line), " "))
	}
	return all
}
