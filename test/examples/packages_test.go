//go:build linux && examples

package examples

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var packagesDir = flag.String("packages", "", "the directory that queue/sdk/build has written")

// language is a folder outside the checkout, with a built package and the programs that use it.
type language struct{ name, extension, interpreter, dir string }

// shell runs a script, and returns its standard output.
func shell(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	var complaints strings.Builder
	cmd := exec.CommandContext(t.Context(), "bash", "-eu", "-c", script)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &complaints
	out, err := cmd.Output()
	require.NoError(t, err, "%s%s", out, &complaints)
	return string(out)
}

// install installs the wheel and the tarball into empty folders, without a network.
func install(t *testing.T) []language {
	require.NotEmpty(t, *packagesDir, "run `make examples`")
	languages := []language{
		{"python", ".py", "venv/bin/python", t.TempDir()}, {"typescript", ".ts", "node", t.TempDir()},
	}
	for i, script := range []string{
		`python -m venv --without-pip venv; python -m pip --python venv/bin/python install -q --no-index "$FROM"/*.whl`,
		`echo '{"type": "module"}' >package.json; npm install --offline --no-audit --no-fund "$FROM"/*.tgz`,
	} {
		l := languages[i]
		shell(t, l.dir, script, "FROM="+*packagesDir)
		shell(t, ".", fmt.Sprintf(`cp %s/%s/*%s testdata/{drill,situation}%[3]s "$TO"`,
			examplesDir, l.name, l.extension), "TO="+l.dir)
	}
	return languages
}

func (l language) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(l.interpreter, append([]string{program + l.extension}, args...)...)
	cmd.Dir = l.dir
	return cmd
}

func TestPackages(t *testing.T) {
	languages, f := install(t), rig.NewFleet(t, 2, 1)
	admin := f.Client(client.Options{})
	t.Run("a worker with a producer has 15 lines", func(t *testing.T) {
		for _, l := range languages {
			source, err := os.ReadFile(filepath.Join(l.dir, "quickstart"+l.extension))
			require.NoError(t, err)
			require.LessOrEqual(t, strings.Count(string(source), "\n"), 15)
			var out transcript
			p := startProgram(t, f, l.command("quickstart"), &out)
			out.await(t, "welcome,", 1)
			p.stop()
			require.Equal(t, map[string]int{"ada": 1}, out.of("welcome,"))
			require.NoError(t, admin.DeleteQueue(t.Context(), "mail")) // Each program must declare the queue itself.
		}
	})
	t.Run("each language runs the jobs of the others", func(t *testing.T) {
		programs := drillPrograms(languages)
		for queue, worker := range programs {
			f.CreateQueue(admin, queue, nil)
			f.CreateGroup(admin, &tierqv1.CreateGroupRequest{Queue: queue, Name: "workers"})
			var out transcript
			p := startProgram(t, f, worker("work", queue), &out, "DRILL_LIMITS="+t.TempDir())
			want := map[string]int{}
			for name, producer := range programs {
				job, cmd := name+`-ä<"\😀`, producer("produce", queue)
				want[job], cmd.Stdin = 1, strings.NewReader(job+" 0 schlüssel\n")
				startProgram(t, f, cmd, &out).awaitSuccess()
			}
			out.await(t, "done", len(programs))
			p.stop()
			require.Equal(t, want, out.of("done"), queue)
		}
	})
}
