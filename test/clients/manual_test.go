//go:build linux && clients

package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
)

var (
	fence         = regexp.MustCompile("(?ms)^```(go|python|js|sh)\n(.*?)^```$")
	outputComment = regexp.MustCompile(`(?m)^\s*(?:#|//) Output:(.*\n(?:[ \t]*(?:#|//).*\n)*)`)
	commentMark   = regexp.MustCompile(`(?m)^[ \t]*(#|//) ?`)
	webAddress    = regexp.MustCompile(`https?://[^/\s"']*`)
)

// testManual runs the programs of the page on SQS from top to bottom. Each must print what its last comment says.
func testManual(t *testing.T, addr string) {
	here := strings.NewReplacer("127.0.0.1:7188", addr, "localhost:7188", addr)
	page, err := os.ReadFile("../../docs/use/sqs.md")
	require.NoError(t, err)
	languages := map[string]bool{}
	for i, block := range fence.FindAllStringSubmatch(string(page), -1) {
		language, program := block[1], here.Replace(block[2])
		languages[language] = true
		t.Run(fmt.Sprint(i+1, " ", language), func(t *testing.T) {
			for _, url := range webAddress.FindAllString(program, -1) {
				require.Equal(t, "http://"+addr, url, "a program may name only the address of `tierq dev`")
			}
			want := outputComment.FindStringSubmatch(program)
			require.NotNil(t, want, "the program lacks a comment that begins with Output:")
			got := runBlock(t, addr, language, program)
			require.Equal(t, strings.TrimSpace(commentMark.ReplaceAllString(want[1], "")), strings.TrimSpace(got))
		})
	}
	require.Len(t, languages, 4)
}

func runBlock(t *testing.T, addr, language, program string) string {
	p := madeUpPlace(t, addr)
	p.env = append(p.env, "TIERQ_ADDR="+addr, "PATH="+filepath.Dir(rig.Program(t))+":"+os.Getenv("PATH"))
	file := filepath.Join(p.dir, "main."+language)
	require.NoError(t, os.WriteFile(file, []byte(program), 0o600))
	switch language {
	case "go": // The compiler keeps the user's environment, for its caches.
		binary := filepath.Join(p.dir, "main")
		build := exec.CommandContext(t.Context(), "./quickgo", "go", "-C", "golang", "build", "-o", binary, file)
		out, err := build.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return p.run(t, binary)
	case "python":
		return p.run(t, installed(t, "python/bin/python"), file)
	case "js":
		return p.run(t, "node", file)
	default:
		return p.run(t, "bash", "-eu", "-o", "pipefail", file)
	}
}
