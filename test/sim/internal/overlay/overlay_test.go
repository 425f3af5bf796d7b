package overlay

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnEditMustFitExactly(t *testing.T) {
	root := t.TempDir()
	path := filepath.Join(root, "a.go")
	require.NoError(t, os.WriteFile(path, []byte("one two two"), 0o600))
	o := Overlay{}
	require.EqualError(t, o.Apply(root, []Edit{{File: "a.go", Old: "two"}}), `a.go has "two" 2 times`)
	require.EqualError(t, o.Apply(root, []Edit{{File: "a.go", Old: "six", All: true}}), `a.go has "six" 0 times`)
	require.NoError(t, o.Apply(root, []Edit{
		{File: "a.go", Old: "one", New: "(@)"}, {File: "a.go", Old: "two", New: "2", All: true},
	}))
	require.Equal(t, Overlay{path: "(one) 2 2"}, o)
}

func TestAGoThatDoesNotFitGetsOneSentence(t *testing.T) {
	_, err := Library("", "go1.27.1", platform)
	require.EqualError(t, err, "the simulation needs go1.26 on linux/amd64, and this is go1.27.1 on linux/amd64")
	_, err = Library("", "go1.26.8", "darwin/arm64")
	require.ErrorContains(t, err, "this is go1.26.8 on darwin/arm64")
	_, err = Library(t.TempDir(), "go1.26.99", platform)
	require.ErrorContains(t, err, "the simulation does not fit go1.26.99")
}
