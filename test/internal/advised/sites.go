package advised

import (
	"bytes"
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/runbook"
)

const (
	// SourceRoot is the root of the checkout, seen from a package directly below test.
	SourceRoot  = "../.."
	adviceTexts = "internal/advice/texts.go"
)

// Site is a place in the sources that advises a command.
type Site struct {
	File string
	// Name is that of the function, the problem or the section of the runbook.
	Name string
	// Command has * for each value that is filled in.
	Command string
	// before is the end of the sentence before the command, if the source has both in one text.
	before string
}

// String returns the site as the table has it.
func (s Site) String() string { return s.File + " " + s.Name + " | " + s.Command }

// Matches reports whether a command line has the site's verb and flags. A site without values takes only itself.
func (s Site) Matches(line string) bool {
	want, words := strings.Fields(s.Command), strings.Fields(line)
	isValue := func(word string) bool { return strings.Contains(word, "*") || word != strings.ToLower(word) }
	verb := slices.IndexFunc(want, isValue)
	if verb < 0 {
		return regexp.MustCompile(` --(tenant|addr) \S+`).ReplaceAllString(line, "") == s.Command
	}
	for i, word := range want {
		if strings.HasPrefix(word, "--") {
			if !isValue(word) && !slices.Contains(words, word) {
				return false
			}
		} else if i < verb && (i >= len(words) || words[i] != word) {
			return false
		}
	}
	return len(words) > verb
}

// Find returns the command that a site has put into an output.
func (s Site) Find(output string) (line string, ok bool) {
	for _, m := range quotedCommand.FindAllStringSubmatchIndex(output, -1) {
		if line = output[m[2]:m[3]]; strings.HasSuffix(output[:m[0]], s.before) && s.Matches(line) {
			return line, true
		}
	}
	return "", false
}

// Sites finds the advice of the Go and TypeScript sources, and that in the runbook's sentences. The runbook's
// blocks belong to the drills.
func Sites(t *testing.T) (sites []Site) {
	t.Helper()
	shared := map[string][]string{}
	for _, s := range goSites(t, adviceTexts, nil) {
		shared[s.Name] = append(shared[s.Name], s.Command)
	}
	skipped := []string{"test", "docs", "node_modules", "dist", "gen"}
	require.NoError(t, filepath.WalkDir(SourceRoot, func(path string, e fs.DirEntry, err error) error {
		file, _ := filepath.Rel(SourceRoot, path)
		switch name := filepath.Base(file); {
		case err != nil || file == ".":
		case e.IsDir() && (slices.Contains(skipped, name) || name[0] == '.'):
			return fs.SkipDir
		case strings.HasSuffix(name, "_test.go") || strings.HasPrefix(file, "internal/advice/"):
		case strings.HasSuffix(name, ".go"):
			sites = append(sites, goSites(t, file, shared)...)
		case strings.HasSuffix(name, ".ts") || strings.HasSuffix(name, ".tsx"):
			sites = append(sites, consoleSites(t, file)...)
		}
		return err
	}))
	sites = append(sites, runbookSites(t)...)
	slices.SortFunc(sites, func(a, b Site) int {
		return cmp.Or(cmp.Compare(a.String(), b.String()), cmp.Compare(a.before, b.before))
	})
	return slices.Compact(sites)
}

var (
	quotedCommand = regexp.MustCompile("`(tierq [^`]*)`")
	plainVerb     = regexp.MustCompile(`^[a-z]+$`)
	formatVerb    = regexp.MustCompile(`%(\[\d\]|\.\d+)?[sdvq]`)
)

// sitesIn returns the commands that stand in backquotes in a text.
func sitesIn(file, name, text string) (sites []Site) {
	text = formatVerb.ReplaceAllString(text, "*")
	for _, m := range quotedCommand.FindAllStringSubmatchIndex(text, -1) {
		before := text[max(m[0]-24, strings.LastIndexAny(text[:m[0]], "*`")+1):m[0]]
		sites = append(sites, Site{file, name, text[m[2]:m[3]], before})
	}
	return sites
}

// goSites reads a Go file. shared has the commands of the functions of package advice. The help of a command is no
// advice, and is left out.
func goSites(t *testing.T, file string, shared map[string][]string) (sites []Site) {
	t.Helper()
	source, err := os.ReadFile(filepath.Join(SourceRoot, file))
	require.NoError(t, err)
	mayAdvise := func(sign string) bool { return bytes.Contains(source, []byte(sign)) }
	if !slices.ContainsFunc([]string{"`tierq", "advice.", "ommand(\""}, mayAdvise) {
		return nil
	}
	tree, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
	require.NoError(t, err)
	var visit func(name string, root ast.Node, inFunc bool)
	visit = func(name string, root ast.Node, inFunc bool) {
		ast.Inspect(root, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Body != nil {
					visit(n.Name.Name, n.Body, true)
				}
				return false
			case *ast.ValueSpec:
				if !inFunc {
					name = n.Names[0].Name
				}
			case *ast.KeyValueExpr:
				key, _ := n.Key.(*ast.Ident)
				if _, isRow := n.Value.(*ast.CompositeLit); isRow && key != nil && !inFunc {
					visit(key.Name, n.Value, true)
					return false
				}
				return key == nil || !slices.Contains([]string{"Short", "Long", "Example"}, key.Name)
			case *ast.CallExpr:
				of, called := calledBy(n)
				commands, isText := commandsOfCall(n, of, called, shared)
				for _, command := range commands {
					sites = append(sites, sitesIn(file, name, "`"+command+"`")...)
				}
				return isText
			case *ast.BasicLit, *ast.BinaryExpr:
				text, ok := constantText(n.(ast.Expr))
				if !ok {
					break
				}
				sites = append(sites, sitesIn(file, name, text)...)
				for _, operand := range otherOperands(n.(ast.Expr)) {
					visit(name, operand, inFunc)
				}
				return false
			}
			return true
		})
	}
	visit("", tree, false)
	return sites
}

func calledBy(call *ast.CallExpr) (of, name string) {
	switch f := call.Fun.(type) {
	case *ast.Ident:
		return "", f.Name
	case *ast.SelectorExpr:
		if x, ok := f.X.(*ast.Ident); ok {
			of = x.Name
		}
		return of, f.Sel.Name
	}
	return "", ""
}

// commandsOfCall returns the commands that a call writes, and whether its arguments are text for people.
func commandsOfCall(call *ast.CallExpr, of, name string, shared map[string][]string) (_ []string, isText bool) {
	var texts []string
	for _, arg := range call.Args {
		if text, ok := constantText(arg); ok {
			texts = append(texts, text)
		}
	}
	switch isFormat := len(texts) > 0 && strings.HasPrefix(texts[0], "tierq "); {
	case of == "regexp":
		return nil, false
	case of == "advice" && shared[name] != nil:
		return shared[name], true
	case name != "In" && name != "Command" && name != "command" || of == "exec" || len(texts) == 0:
		return nil, true
	case isFormat && strings.HasPrefix(texts[0], "tierq shard *"): // doctor.Partition.Command, whose callers count
		return nil, true
	case isFormat:
		return texts[:1], true
	case of == "advice" || !plainVerb.MatchString(texts[0]):
		return nil, true
	}
	return []string{"tierq shard " + strings.Join(slices.Insert(texts, 1, "*"), " ")}, true
}

// constantText folds a sum of strings. An operand that is no literal becomes *.
func constantText(e ast.Expr) (text string, ok bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil && e.Kind == token.STRING {
			return text, true
		}
	case *ast.BinaryExpr:
		left, leftOK := constantText(e.X)
		right, rightOK := constantText(e.Y)
		if e.Op == token.ADD && (leftOK || rightOK) {
			return left + right, true
		}
	}
	return "*", false
}

// otherOperands returns the operands of a sum that are no literals.
func otherOperands(e ast.Expr) []ast.Expr {
	if _, ok := constantText(e); !ok {
		return []ast.Expr{e}
	}
	if sum, ok := e.(*ast.BinaryExpr); ok {
		return append(otherOperands(sum.X), otherOperands(sum.Y)...)
	}
	return nil
}

// consoleCommand matches a command in a sentence, the verb of a Cli, and the verb in a call of a function for a Cli.
var consoleCommand = regexp.MustCompile(`<code>tierq ([^<]+)</code>|verb: '([a-z -]+)'|(?:: |\{)([a-z]+)Cli\(([^,]+),`)

func consoleSites(t *testing.T, file string) (sites []Site) {
	t.Helper()
	source, err := os.ReadFile(filepath.Join(SourceRoot, file))
	require.NoError(t, err)
	for _, m := range consoleCommand.FindAllStringSubmatch(string(source), -1) {
		switch {
		case m[1] != "":
			sites = append(sites, Site{file, "hint", "tierq " + m[1], ""})
		case m[2] != "":
			sites = append(sites, Site{file, "shown", "tierq " + m[2] + " *", ""})
		default:
			verbs := regexp.MustCompile(`'([a-z]+)'`).FindAllStringSubmatch(m[4], -1)
			require.NotEmpty(t, verbs, "%s: write the verbs out in %s", file, m[0])
			for _, verb := range verbs {
				sites = append(sites, Site{file, "shown", "tierq " + m[3] + " " + verb[1] + " *", ""})
			}
		}
	}
	return sites
}

const runbookFile = "docs/operate/runbook.md"

// RunbookSentences returns the text of each section without its blocks. The beginning of the page is "start".
func RunbookSentences(t *testing.T) map[string]string {
	t.Helper()
	raw, err := os.ReadFile(runbook.Page)
	require.NoError(t, err)
	start, _, _ := strings.Cut(string(raw), "\n## ")
	texts := map[string]string{"start": strings.ReplaceAll(start, "\n", " ")}
	sections, err := runbook.Parse(string(raw))
	require.NoError(t, err)
	for _, s := range sections {
		for _, part := range s.Order {
			texts[s.ID] += strings.ReplaceAll(s.Parts[part], "\n", " ")
		}
	}
	return texts
}

func runbookSites(t *testing.T) (sites []Site) {
	t.Helper()
	for section, text := range RunbookSentences(t) {
		sites = append(sites, sitesIn(runbookFile, section, text)...)
	}
	return sites
}
