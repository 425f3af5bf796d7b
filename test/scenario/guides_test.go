package scenario

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/test/internal/program"
)

// TestGuides runs the blocks of every page of docs/use, and of the README, each page from top to bottom, as a reader would: commands in a shell,
// Go programs after a build. The program is built, and the fleet is a development fleet. Everything must succeed, and
// print the output that the page shows.
func TestGuides(t *testing.T) {
	testtier.Integration(t, "processes")
	t.Parallel()
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("there is no bash")
	}
	tierq, err := program.Path()
	require.NoError(t, err)
	_, addrs := openFleetAt(t)
	pages, err := filepath.Glob("../../docs/use/*.md")
	require.NoError(t, err)
	require.NotEmpty(t, pages)
	// The programs of this page need AWS's SDKs, so test/clients runs them.
	pages = slices.DeleteFunc(pages, func(page string) bool { return page == "../../docs/use/sqs.md" })
	// The files of this page are a module of their own, so test/library runs them.
	pages = slices.DeleteFunc(pages, func(page string) bool { return page == "../../docs/use/test-a-worker.md" })
	// The programs of these pages need no command, and test/examples and the packages' own tests run them.
	pages = slices.DeleteFunc(pages, func(page string) bool {
		return page == "../../docs/use/python.md" || page == "../../docs/use/typescript.md"
	})
	// The README is for who has nothing yet: it builds the program, and speaks to the port of `tierq dev`.
	here := strings.NewReplacer("go build -o tierq ./cmd/tierq", "cp "+tierq+" tierq",
		"localhost:7188", addrs[0], "localhost:2112", freeport.For(t), "curl -s ", "curl -sSf ")
	pages = append(pages, "testdata/flags.sh", "../../docs/start.md", "../../README.md", "../../docs/operate/quotas.md",
		"../../docs/reference/consumers.md", "../../docs/reference/attempts.md")
	guides := make([][]block, len(pages))
	for i, page := range pages {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		guides[i] = blocksOf(here.Replace(string(text)))
		if filepath.Ext(page) == ".sh" {
			guides[i] = []block{{language: "sh", text: string(text)}}
		}
	}
	buildAhead(t, guides)
	for i, page := range pages {
		t.Run(strings.TrimSuffix(filepath.Base(page), ".md"), func(t *testing.T) {
			blocks := guides[i]
			require.NotEmpty(t, blocks, "a guide shows what to type")
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			for _, block := range blocks {
				cmd := block.command(ctx, t, bash)
				cmd.Env = append(os.Environ(), "TIERQ_ADDR="+strings.Join(addrs, ","), "TIERQ_ADMIN=",
					"PATH="+filepath.Dir(tierq)+string(os.PathListSeparator)+os.Getenv("PATH"))
				block.run(t, cmd)
			}
		})
	}
}

// buildAhead builds the guides' programs one after the other, while the commands of earlier blocks wait for the fleet.
func buildAhead(t *testing.T, guides [][]block) {
	var builds []func() (string, error)
	for _, blocks := range guides {
		for i, b := range blocks {
			if b.language == "go" {
				blocks[i].build = b.builder(t)
				builds = append(builds, blocks[i].build)
			}
		}
	}
	var building sync.WaitGroup
	t.Cleanup(building.Wait)
	building.Go(func() {
		for _, build := range builds {
			_, _ = build() // The program's block reports an error.
		}
	})
}
