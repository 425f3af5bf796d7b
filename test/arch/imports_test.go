package arch

import (
	"bytes"
	"fmt"
	"go/doc"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
)

// public lists the packages that a program can import.
func public(t *testing.T) (pkgs []pkg) {
	for _, p := range list(t) {
		name := strings.TrimPrefix(p.ImportPath, module)
		if p.Name != "main" && !strings.Contains(name, "/internal/") && !strings.HasPrefix(name, "/test/") {
			pkgs = append(pkgs, p)
		}
	}
	return pkgs
}

// A program may import any one package alone.
func TestEachPackageUndoesWhatItsImportsDo(t *testing.T) {
	for _, p := range public(t) {
		require.NotContains(t, p.Deps, "net/http/pprof", "%s would publish profiles on the default mux", p.ImportPath)
		if slices.Contains(p.Deps, "github.com/lni/goutils/logutil/capnslog") && p.Name != "stdlog" {
			require.Contains(t, p.Deps, module+"/queue/stdlog", "%s would take over the standard log", p.ImportPath)
		}
	}
}

// setters are packages of the program that set the loggers, each with one more import. Path and imports decide when Go
// initializes a package: these run long before capnslog, just before it, and after it.
var setters = map[string]string{
	"a.example/plain": "fmt", "a.example/net": "net", "a.example/http": "net/http",
	"gitlab.example/plain": "fmt", "gitlab.example/http": "net/http", "gitlab.example/wal": module + "/wal",
	"z.example/plain": "fmt", "z.example/net": "net", "z.example/syslog": "log/syslog",
}

// buildImporter builds testdata/importer in modules of its own.
func buildImporter(t *testing.T) (program string) {
	dir := t.TempDir()
	write := func(path, text string) {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, path)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, path), []byte(text), 0o600))
	}
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join("testdata", "importer", name))
		require.NoError(t, err)
		return string(text)
	}
	imports, modules := "package main\n", []string{"../..", filepath.Join(dir, "app")}
	for _, p := range public(t) {
		imports += fmt.Sprintf("import _ %q\n", p.ImportPath)
	}
	for name, imported := range setters {
		write(name+"/go.mod", "module "+name+"\n")
		filled := strings.NewReplacer("NAME", name, "IMPORT", imported)
		write(name+"/settings.go", filled.Replace(read("settings.go.txt")))
		imports += fmt.Sprintf("import _ %q\n", name)
		modules = append(modules, filepath.Join(dir, name))
	}
	write("app/go.mod", "module app\n")
	write("app/main.go", read("main.go.txt"))
	write("app/imports.go", imports)
	program = filepath.Join(dir, "importer")
	for _, args := range [][]string{
		append([]string{"work", "init"}, modules...), {"build", "-ldflags=-s -w", "-o", program, "app"},
	} {
		cmd := exec.Command("go", args...)
		cmd.Env = append(os.Environ(), "GOWORK="+filepath.Join(dir, "go.work"), "GOFLAGS=")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	return program
}

func TestImportsLeaveTheProgramAlone(t *testing.T) {
	testtier.Integration(t, "the compiler")
	program := buildImporter(t)
	run := func(setter string, args ...string) (stdout, stderr string) {
		var out, said bytes.Buffer
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "SETTER="+setter), &out, &said
		require.NoError(t, cmd.Run(), "%s", &said)
		return out.String(), said.String()
	}

	out, said := run("", t.TempDir())
	require.Equal(t, "tuning kept: true\nroute: GET /debug/vars\n", out, "Prometheus imports expvar")
	require.Regexp(t, `^[0-9/]{10} [0-9:]{8} by log\n[0-9/]{10} [0-9:]{8} ERROR by slog\n$`, said)

	for name := range setters {
		out, said = run(name)
		require.Regexp(t, `^mine main.go:\d+: by log\nmine main.go:\d+: ERROR by slog\n$`, out, name)
		require.Empty(t, said, name)
		out, said = run(name + " slog")
		require.Regexp(t, `^\{.*"INFO","msg":"by log"\}\n\{.*"ERROR","msg":"by slog"\}\n$`, out, name)
		require.Empty(t, said, name)
	}
}

var meantForUse = regexp.MustCompile("(?m)^\\| `([a-z/]+)` \\| ")

func TestPackagesMeantForUseHaveACommentAndAnExample(t *testing.T) {
	page, err := os.ReadFile("../../docs/use/library.md")
	require.NoError(t, err)
	_, table, _ := strings.Cut(string(page), "## Packages meant for use")
	table, _, _ = strings.Cut(table, "\n## ")
	rows := meantForUse.FindAllStringSubmatch(table, -1)
	require.NotEmpty(t, rows)
	for _, row := range rows {
		paths, err := filepath.Glob(filepath.Join("../..", row[1], "*.go"))
		require.NoError(t, err)
		var comment, example bool
		for _, path := range paths {
			f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
			require.NoError(t, err)
			comment = comment || strings.HasPrefix(f.Doc.Text(), "Package "+filepath.Base(row[1])+" ")
			for _, e := range doc.Examples(f) {
				example = example || e.Output != ""
			}
		}
		require.True(t, comment, "%s has no package comment", row[1])
		require.True(t, example, "%s has no Example with an output", row[1])
	}
}
