// Apicheck compares a module's exported Go API with the record of a release, by the rules of apidiff. Apicheck is a
// module of its own, which keeps its dependencies out of the product's go.mod.
//
//	apicheck record MODULE_DIR RECORD
//	apicheck check  MODULE_DIR RECORD
//	apicheck same   MODULE_DIR RECORD
//
// The command same also fails on additions. It shows that a refactoring has published nothing.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/txtar"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 3 || !slices.Contains([]string{"record", "check", "same"}, args[0]) {
		return errors.New("usage: apicheck record|check|same MODULE_DIR RECORD")
	}
	m, err := load(args[1])
	if err != nil {
		return err
	}
	if args[0] == "record" {
		record := m.record()
		if err := m.compare(record, noChange); err != nil {
			return fmt.Errorf("the record would differ from the module:\n%w", err)
		}
		return os.WriteFile(args[2], txtar.Format(record), 0o644)
	}
	record, err := txtar.ParseFile(args[2])
	if err != nil {
		return err
	}
	if len(record.Files) == 0 {
		return fmt.Errorf("%s records no package", args[2])
	}
	if args[0] == "same" {
		if len(m.public) != len(record.Files) {
			return fmt.Errorf("the module has %d public packages, and the record %d", len(m.public), len(record.Files))
		}
		return m.compare(record, noChange)
	}
	if err := m.compare(record, harmless); err != nil {
		return fmt.Errorf("these changes break users of the release; add beside the old names instead:\n%w", err)
	}
	fmt.Printf("ok: the API of all %d released packages is kept\n", len(record.Files))
	return nil
}

func noChange(string, apidiff.Change) bool { return false }

var newServiceMethod = regexp.MustCompile(`^\w+Service(Client|Handler)\.\w+: added$`)

// harmless allows compatible changes, and new methods of generated services.
func harmless(path string, c apidiff.Change) bool {
	return c.Compatible || strings.HasSuffix(path, "connect") && newServiceMethod.MatchString(c.Message)
}

// module holds the types of a module and of all that the module imports.
type module struct {
	public []*types.Package
	all    map[string]*types.Package
}

func load(dir string) (*module, error) {
	mode := packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedDeps
	roots, err := packages.Load(&packages.Config{Dir: dir, Mode: mode}, "./...")
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(roots) > 0 {
		return nil, fmt.Errorf("the module in %s does not compile", dir)
	}
	m := &module{all: map[string]*types.Package{}}
	for p := range packages.Postorder(roots) {
		m.all[p.PkgPath] = p.Types
	}
	for _, p := range roots {
		if p.Name != "main" && !isInternal(p.PkgPath) && p.Types.Scope().Len() > 0 {
			m.public = append(m.public, p.Types)
		}
	}
	return m, nil
}

// renamed gives the present paths of internal packages that a record imports. Users cannot import such a package, so
// its path is no part of the API.
var renamed = map[string]string{
	"github.com/tierq/tierq/node/internal/intake": "github.com/tierq/tierq/node/internal/admission",
}

// Import implements types.Importer.
func (m *module) Import(path string) (*types.Package, error) {
	if p := cmp.Or(m.all[path], m.all[renamed[path]]); p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("package %s: removed", path)
}

// compare joins the changes since the record that are not allowed.
func (m *module) compare(record *txtar.Archive, allowed func(path string, c apidiff.Change) bool) error {
	var breaks []error
	for _, file := range record.Files {
		released, errReleased := m.read(file)
		present, errPresent := m.Import(file.Name)
		if err := errors.Join(errReleased, errPresent); err != nil {
			breaks = append(breaks, err)
			continue
		}
		present, err := m.asReleased(released, present)
		if err != nil {
			breaks = append(breaks, err)
			continue
		}
		for _, c := range apidiff.Changes(released, present).Changes {
			if !allowed(file.Name, c) {
				breaks = append(breaks, fmt.Errorf("%s: %s", file.Name, c.Message))
			}
		}
	}
	return errors.Join(breaks...)
}
