package main

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/nodetest"
)

var allLargeFiles = flag.Bool("large-files", false, "measure apply on every kind of large file; about a minute")

// peakEnv makes the test binary run as the program, and then print its memory. The peak that wait4 reports would
// include the parent's.
const peakEnv = "TIERQ_TEST_PEAK"

func init() {
	if os.Getenv(peakEnv) == "" {
		return
	}
	ownsProcess = true
	exit := run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	status, _ := os.ReadFile("/proc/self/status")
	os.Stderr.Write(status)
	os.Exit(exit)
}

// numbered repeats a text, with a rising number for each N.
func numbered(text string, n int) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(text, "N", strconv.Itoa(i)))
	}
	return b.String()
}

// largeFiles lie at or beyond the bounds of a file. Only the quick ones run by default.
var largeFiles = []struct {
	name  string
	quick bool
	text  func() string
	want  string
}{
	{"a flat list of 16 MB", true, func() string { return "queues: [" + strings.Repeat("a,", 8_000_000) + "a]" },
		"more than 1000000 keys and values.*split the file"},
	{"aliases of aliases", true, func() string {
		return "x-g: &g\n" + numbered("- name: gN\n", 1000) +
			"x-q: &q\n" + numbered("- {name: qN, groups: *g}\n", 1000) +
			"tenants:\n" + numbered("- {name: tN, queues: *q}\n", 1000)
	}, "more than 1000000 keys and values"},
	{"many values and a long one", true, func() string {
		return "x-a:\n" + strings.Repeat("-\n", 745_000) + "x-b: " + strings.Repeat("a", 14<<20)
	}, "0 to create"},
	{"the longest flat list", false, func() string { return "x-a:\n" + strings.Repeat("- aaaaaaaaaaaaa\n", 799_000) },
		"0 to create"},
	{"a list that is parsed twice", false, func() string {
		return "x-a:\n" + strings.Repeat("- aaaaaaaaaaaaa\n", 660_000) + "x-b: [${A:-[b}]"
	}, "0 to create"},
	{"comments", false, func() string { return "x-a:\n" + strings.Repeat("- a #\n", 244_000) }, "0 to create"},
	{"deep lists", false, func() string { return "x-a:\n" + strings.Repeat(strings.Repeat("- ", 9000)+"a\n", 107) },
		"0 to create"},
	{"too deep a list", false, func() string { return "queues: " + strings.Repeat("[", 900_000) }, "max depth"},
	{"a long name", false, func() string { return "queues:\n- name: " + strings.Repeat("a", 16_000_000) }, "names are"},
	{"aliases of a long name", false, func() string {
		return "x-a: &a " + strings.Repeat("a", 8<<20) + "${A:-}\nqueues:\n" + strings.Repeat("- name: *a\n", 100_000)
	}, "more than 1000000 keys and values"},
	{"209,000 queues", false, func() string { return "queues:\n" + numbered("- name: queue-N\n", 209_000) },
		"209000 queues, and may have 100000"},
	{"100,000 queues with a group each", false, func() string {
		return "queues:\n" + numbered("  - name: orders-N\n    groups:\n      - name: workers\n", 100_000)
	}, "200000 to create"},
	{"100,000 queues with a group and an option", false, func() string {
		return "queues:\n" + numbered("- name: qN\n  groups:\n    name: g\n    lease: 1m\n", 100_000)
	}, "200000 to create"},
}

var peakLine = regexp.MustCompile(`VmHWM:\s+(\d+) kB`)

func TestApplyStaysBelow256MiB(t *testing.T) {
	t.Parallel()
	testtier.Integration(t, "processes")
	info, _ := debug.ReadBuildInfo()
	raced := slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) // It multiplies memory.
	host, path := nodetest.New(t), filepath.Join(t.TempDir(), "large.yaml")
	for _, file := range largeFiles {
		if !file.quick && !*allLargeFiles {
			continue
		}
		require.NoError(t, os.WriteFile(path, []byte(file.text()), 0o600))
		cmd := exec.CommandContext(t.Context(), os.Args[0], "apply", "-f", path, "--dry-run", "--addr", host.Addr)
		cmd.Env = append(os.Environ(), peakEnv+"=1", "GOMEMLIMIT=")
		out, _ := cmd.CombinedOutput()
		end := string(out[max(len(out)-4000, 0):])
		assert.Regexp(t, file.want, end, file.name)
		peak := peakLine.FindStringSubmatch(end)
		require.NotNil(t, peak, "%s: %s", file.name, end)
		kiB, _ := strconv.Atoi(peak[1])
		assert.True(t, raced || kiB < 256<<10, "%s: %d MiB", file.name, kiB>>10)
		t.Logf("%d MiB: %s", kiB>>10, file.name)
	}
}
