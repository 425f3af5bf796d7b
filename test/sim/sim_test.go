package main

import (
	"bytes"
	"go/parser"
	"go/token"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/sim/internal/outcome"
	"github.com/tierq/tierq/test/sim/internal/overlay"
)

// A change of the product may move the line of a plant. Otherwise only `make fault NAME=sim-check` would notice.
func TestPlantsFitTheProduct(t *testing.T) {
	files := overlay.Overlay{}
	require.NoError(t, addPlants(files, "../.."))
	require.Greater(t, len(files), len(plants))
	for path, text := range files {
		_, err := parser.ParseFile(token.NewFileSet(), path, text, 0)
		require.NoError(t, err)
	}
}

func TestAFailureNamesTheCommandThatRepeatsIt(t *testing.T) {
	var out bytes.Buffer
	report := newReport(&out, false)
	report.add(result{job: job{scenario: "chaos", seed: 6}, timeline: []byte("passed")})
	report.add(result{job: job{scenario: "sweep/wake", seed: 7, at: 3}, timeline: []byte("h1 starts"),
		Outcome: outcome.Outcome{Failure: "G1: lost\nstack"}})
	require.Equal(t, "h1 starts\nFAIL G1: lost\n"+
		"     repeat with: go run ./test/sim -scenario sweep/wake -seed 7 -at 3\n",
		out.String())
	require.EqualError(t, report.finish(), "1 of 2 runs have failed")
}
