//go:build linux

package rig

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/program"
)

var otherProgram = sync.OnceValues(func() (string, error) { return program.PathOfVersion("0.0.0-other") })

// Program returns the path of the program under test.
func Program(t *testing.T) string {
	t.Helper()
	return givenOrBuilt(t, Flags.program, program.Path)
}

// OtherProgram returns the path of a program that reports another version.
func OtherProgram(t *testing.T) string {
	t.Helper()
	return givenOrBuilt(t, Flags.other, otherProgram)
}

func givenOrBuilt(t *testing.T, given string, build func() (string, error)) string {
	t.Helper()
	if given != "" {
		return given
	}
	path, err := build()
	require.NoError(t, err, "build the program")
	return path
}
