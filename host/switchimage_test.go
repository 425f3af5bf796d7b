package host

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/datadir"
)

// diskImage holds the files of a directory by relative path. Taken of a running host, it is what a kill would leave.
type diskImage map[string][]byte

// takeImage reads a directory until two passes agree, so that the image shows one moment.
func takeImage(t *testing.T, dir string) (image diskImage) {
	t.Helper()
	eventually(t, "the files rest", func() bool {
		previous := image
		image = diskImage{}
		err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() && !strings.HasPrefix(path, datadir.ReserveFile) {
				image[path], err = os.ReadFile(filepath.Join(dir, path))
			}
			return err
		})
		return err == nil && maps.EqualFunc(previous, image, bytes.Equal)
	})
	return image
}

// restore replaces the content of dir. The directory itself stays, since a host notices another inode.
func (image diskImage) restore(t *testing.T, dir string) {
	t.Helper()
	old, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, entry := range old {
		require.NoError(t, os.RemoveAll(filepath.Join(dir, entry.Name())))
	}
	for path, content := range image {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, path)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, path), content, 0o600))
	}
}

func (image diskImage) without(prefix string) diskImage {
	out := maps.Clone(image)
	maps.DeleteFunc(out, func(path string, _ []byte) bool { return strings.HasPrefix(path, prefix) })
	return out
}

// tornFlush returns a power loss in the flush that leads to next: half of each table, and a cut manifest.
func (image diskImage) tornFlush(next diskImage) diskImage {
	out := maps.Clone(image)
	for path, content := range next {
		if old, ok := image[path]; !ok && strings.HasSuffix(path, ".sst") {
			out[path] = content[:len(content)/2]
		} else if ok && strings.Contains(path, "MANIFEST-") {
			out[path] = content[:min(len(content), len(old)+10)]
		}
	}
	return out
}

// tornLog returns a power loss in the log's writes that lead to next: the given percentage of them has arrived.
func (image diskImage) tornLog(next diskImage, percent int) diskImage {
	out := maps.Clone(image)
	for path, old := range image {
		if !strings.HasPrefix(path, datadir.LogDir) || len(next[path]) != len(old) {
			continue
		}
		var changed []int
		for i, b := range next[path] {
			if b != old[i] {
				changed = append(changed, i)
			}
		}
		if len(changed) > 0 {
			cut := changed[len(changed)*percent/100]
			out[path] = slices.Concat(next[path][:cut], old[cut:])
		}
	}
	return out
}
