package backup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

const goldenPacked = "testdata/packed.v3"

// TestPackedGolden reads a recorded backup that has two packs and dead pairs.
func TestPackedGolden(t *testing.T) {
	if *rewrite {
		n := newNightly(t, 20, traffic{bodyBytes: 40, randomTTL: true})
		base, _ := n.save("")
		n.change(2)
		require.NoError(t, os.RemoveAll(goldenPacked))
		n.saveTo(goldenPacked, base)
	}
	m, err := Verify(goldenPacked, nil)
	require.NoError(t, err)
	require.Equal(t, 3, m.Version)
	p := m.Queues[0].Partitions[0]
	packs, err := p.readIndex(goldenPacked)
	require.NoError(t, err)
	require.Len(t, packs, 2)
	require.Equal(t, p.SHA256, hashOf(encodeIndex(packs)), "the format has changed")
	fresh := emptyFleet(t)
	_, err = Restore(t.Context(), fresh, goldenPacked, RestoreOptions{})
	require.NoError(t, err)
	require.EqualValues(t, 20, fresh.restored["orders"].Meta().Counters.Messages)
}

// TestWrongIndexIsRefused changes an index under a right hash.
func TestWrongIndexIsRefused(t *testing.T) {
	for want, change := range map[string]func([]pack) []pack{
		"the packs give":    func(p []pack) []pack { return p[:1] },
		"live in two packs": func(p []pack) []pack { p[0].live.set(0); return p },
		"listed twice":      func(p []pack) []pack { return append(p, p[0]) },
		"pairs with root":   func(p []pack) []pack { p[0].root[31]++; return p },
		"not 8 with":        func(p []pack) []pack { p[0].keys, p[0].live = 8, p[0].live[:1]; return p },
		"for their bits":    func(p []pack) []pack { p[0].keys = 1<<64 - 1; return p },
		"more than 16": func(p []pack) []pack {
			p = slices.Repeat(p[:1], maxPacks+1)
			for i := range p {
				p[i].root[0] = byte(i)
			}
			return p
		},
	} {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, os.DirFS(goldenPacked)))
		m, err := Open(dir)
		require.NoError(t, err)
		p := &m.Queues[0].Partitions[0]
		packs, err := p.readIndex(dir)
		require.NoError(t, err)
		require.NoError(t, p.writeIndex(stemOf(dir, p.File), change(packs)))
		require.NoError(t, m.write(dir))
		_, err = Verify(dir, nil)
		require.ErrorIs(t, err, ErrCorrupt)
		require.ErrorContains(t, err, want)
	}
}

func TestManifestWithPacksRefuses(t *testing.T) {
	for what, change := range map[string]func(*Manifest, *Partition){
		"version 1":   func(m *Manifest, _ *Partition) { m.Version = 1 },
		"version 4":   func(m *Manifest, _ *Partition) { m.Version = 4 },
		"path":        func(_ *Manifest, p *Partition) { p.File = "../orders.0.index" },
		"stream":      func(_ *Manifest, p *Partition) { p.File = "orders.0.stream" },
		"large index": func(_ *Manifest, p *Partition) { p.Bytes = maxIndexBytes + 1 },
		"reused":      func(_ *Manifest, p *Partition) { p.ReusedBytes = p.PackBytes + 1 },
	} {
		m, err := Open(goldenPacked)
		require.NoError(t, err)
		change(m, &m.Queues[0].Partitions[0])
		b, err := m.Encode()
		require.NoError(t, err)
		_, err = DecodeManifest(b)
		require.ErrorIs(t, err, ErrCorrupt, what)
	}
}

func FuzzDecodeIndex(f *testing.F) {
	b, err := os.ReadFile(filepath.Join(goldenPacked, "orders.0.index"))
	require.NoError(f, err)
	f.Add(b)
	f.Add(b[:20])
	f.Add(b[:5])
	f.Fuzz(func(t *testing.T, b []byte) {
		packs, err := decodeIndex(b)
		if err != nil {
			require.ErrorIs(t, err, ErrCorrupt)
			return
		}
		require.Equal(t, b, encodeIndex(packs))
		for _, p := range packs {
			require.LessOrEqual(t, p.keys, 8*uint64(len(p.live)))
		}
	})
}
