package main

import (
	"go/types"
	"regexp"
	"strings"

	"golang.org/x/tools/txtar"
)

// A public package may define a type in an internal package, and publish it by an alias. The type's fields and methods
// are then part of the API, but apidiff looks at one package at a time, and sees only the alias. So records and checks
// treat such an alias as if it were the type's definition.

// internalAliases returns the targets of a package's exported aliases that lead into an internal package, by alias.
func internalAliases(p *types.Package) map[string]*types.TypeName {
	targets := map[string]*types.TypeName{}
	for _, name := range p.Scope().Names() {
		alias, ok := p.Scope().Lookup(name).(*types.TypeName)
		if !ok || !alias.Exported() || !alias.IsAlias() {
			continue
		}
		named, ok := types.Unalias(alias.Type()).(*types.Named)
		if ok && named.Obj().Pkg() != nil && isInternal(named.Obj().Pkg().Path()) {
			targets[name] = named.Obj()
		}
	}
	return targets
}

func isInternal(path string) bool { return strings.Contains(path+"/", "/internal/") }

// useAliases replaces the qualified name of each inlined type by its alias.
func (w writer) useAliases(text string) string {
	for alias, target := range w.inlined {
		qualified := regexp.MustCompile(`\b` + w.qualify(target.Pkg()) + `\.` + target.Name() + `\b`)
		text = qualified.ReplaceAllString(text, alias)
	}
	return text
}

// asReleased returns the present package with a definition in place of each alias for which the record has one.
func (m *module) asReleased(released, present *types.Package) (*types.Package, error) {
	w := writer{pkg: present, imports: map[string]string{}, inlined: internalAliases(present)}
	for name := range w.inlined {
		if was, ok := released.Scope().Lookup(name).(*types.TypeName); ok && was.IsAlias() {
			delete(w.inlined, name)
		}
	}
	if len(w.inlined) == 0 {
		return present, nil
	}
	return m.read(txtar.File{Name: present.Path(), Data: w.file()})
}
