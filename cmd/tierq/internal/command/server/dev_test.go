package server

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestDevNamesItsProgram(t *testing.T) {
	const temporary = "/tmp/go-build123/b001/exe/tierq"
	cached := "/home/a/.cache/go-build/0f/" + strings.Repeat("0f", 32) + "-d/tierq"
	for started, want := range map[string]string{
		"tierq": "tierq", "./tierq": "./tierq", "/opt/ada's tools/tierq": `'/opt/ada'\''s tools/tierq'`,
		temporary: temporary, cached: cached,
	} {
		assert.Equal(t, want, programName(started))
	}
	t.Chdir("../../../../..")
	for _, started := range []string{temporary, cached} {
		assert.Equal(t, "go run ./cmd/tierq", programName(started))
	}
}
