package arch

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// notLeaves lists the packages of the root's internal/ that may depend on host and node, each with its reason. Go lets
// a package be imported only from below the parent of its internal directory, so these have no other private place.
var notLeaves = map[string]string{
	"internal/definitions":        "cmd/tierq and internal/usermodel/commands both import it",
	"internal/usermodel/commands": "the tests of node and test/sim/scenario both import it",
}

// within reports whether the import path is the module's directory dir, or lies below it.
func within(path, dir string) bool {
	return strings.HasPrefix(path+"/", module+"/"+dir+"/")
}

// serverDeps returns the packages of host and node that p's non-test files import, directly or indirectly.
func serverDeps(p pkg) (deps []string) {
	for _, dep := range p.Deps {
		if within(dep, "host") || within(dep, "node") {
			deps = append(deps, strings.TrimPrefix(dep, module+"/"))
		}
	}
	return deps
}

// Every layer may import the root's internal/, so a package there must not bring the upper layers with it.
func TestRootInternalHoldsOnlyLeaves(t *testing.T) {
	var excepted []string
	for _, p := range list(t) {
		name, deps := strings.TrimPrefix(p.ImportPath, module+"/"), serverDeps(p)
		switch {
		case !within(p.ImportPath, "internal") || len(deps) == 0:
		case notLeaves[name] != "":
			excepted = append(excepted, name)
		default:
			t.Errorf("%s depends on %v: move it below host or node, or move what it needs into a leaf", name, deps)
		}
	}
	for name := range notLeaves {
		assert.True(t, slices.Contains(excepted, name), "%s needs no exception any more: remove it", name)
	}
}

// The state machine and the client are the lowest layer, so a program that imports them links no server code.
func TestQueueDependsOnNeitherHostNorNode(t *testing.T) {
	for _, p := range list(t) {
		if deps := serverDeps(p); within(p.ImportPath, "queue") && len(deps) > 0 {
			t.Errorf("%s depends on %v: move what it needs into a leaf of the root's internal/", p.ImportPath, deps)
		}
	}
}
