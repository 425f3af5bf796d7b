package arch

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// modulesOf returns the modules whose code a program with these packages links.
func modulesOf(t *testing.T, packages ...string) []string {
	t.Helper()
	args := []string{"list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}"}
	out, err := exec.Command("go", append(args, packages...)...).Output()
	require.NoError(t, err)
	return slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
}

func TestJobsAddNoModuleToTheClient(t *testing.T) {
	assert.Equal(t, modulesOf(t, module+"/queue/client"), modulesOf(t, module+"/queue/client/jobs"))
}

func TestOnlyTracingLinksOpenTelemetry(t *testing.T) {
	const tracing = module + "/queue/client/tracing"
	var others []string
	for _, p := range list(t) {
		if p.ImportPath != tracing {
			others = append(others, p.ImportPath)
		}
	}
	require.Contains(t, others, module+"/cmd/tierq")
	for _, m := range modulesOf(t, others...) {
		assert.NotContains(t, m, "opentelemetry")
	}
	linked := modulesOf(t, tracing)
	assert.Contains(t, linked, "go.opentelemetry.io/otel")
	assert.NotContains(t, linked, "go.opentelemetry.io/otel/sdk", "the program chooses the SDK")
}
