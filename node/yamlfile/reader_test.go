package yamlfile

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOnlyALargeTextForcesCollections(t *testing.T) {
	for name, c := range map[string]struct {
		text        string
		collections int
	}{
		"ten thousand queues": {"queues:\n" + strings.Repeat("- name: q\n", 10_000), 0},
		"many values":         {strings.Repeat("-\n", 745_000), 10},
		"and a long string":   {strings.Repeat("-\n", 745_000) + strings.Repeat("a", 14<<20), 17},
	} {
		r, collections := newCollectingReader(c.text), 0
		r.collect = func() { collections++ }
		var read strings.Builder
		_, err := io.CopyBuffer(&read, r, make([]byte, 512)) // The parser reads this much at a time.
		require.NoError(t, err, name)
		assert.True(t, read.String() == c.text, name)
		assert.Equal(t, c.collections, collections, name)
	}
}
