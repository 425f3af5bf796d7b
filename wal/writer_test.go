package wal

import (
	"bytes"
	"math"
	"math/rand"
	"os"
	"syscall"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
)

// directFS counts the direct writes of another file system, or refuses them.
type directFS struct {
	fileSystem
	openErr, writeErr error
	opens, writes     int
}

func (fs *directFS) OpenDirect(name string) (file, error) {
	if fs.opens++; fs.openErr != nil {
		return nil, fs.openErr
	}
	f, err := fs.fileSystem.OpenDirect(name)
	return countedDirect{f, fs}, err
}

type countedDirect struct {
	file
	fs *directFS
}

func (f countedDirect) WriteAt(p []byte, off int64) (int, error) {
	if f.fs.writes++; f.fs.writeErr != nil {
		return 0, f.fs.writeErr
	}
	return f.file.WriteAt(p, off)
}

// Small and large batches share pages, over restarts and segments. Each entry is read back at once, so that a stale
// page in the kernel's cache would show.
func TestDirectAndBufferedWritesMix(t *testing.T) {
	for name, fs := range map[string]*directFS{
		"disk":            {fileSystem: osFS{}},
		"strict":          {fileSystem: newCrashFS()},
		"refused open":    {fileSystem: newCrashFS(), openErr: &os.PathError{Err: syscall.EINVAL}},
		"no free file":    {fileSystem: newCrashFS(), openErr: syscall.EMFILE},
		"refused a write": {fileSystem: newCrashFS(), writeErr: &os.PathError{Err: syscall.EINVAL}},
	} {
		t.Run(name, func(t *testing.T) {
			o, r := testOptions(1<<20), rand.New(rand.NewSource(1))
			if o.CacheBytes = 1; name == "disk" {
				o.Dir = t.TempDir()
			}
			var bodies [][]byte
			large := 0
			for range 4 {
				l, err := openFS(o, fs)
				require.NoError(t, err)
				check := func(from int) {
					got, _, err := l.IterateEntries(nil, 0, 1, 1, uint64(from+1), uint64(len(bodies)+1), math.MaxUint64)
					require.NoError(t, err)
					require.Len(t, got, len(bodies)-from)
					for i, e := range got {
						require.True(t, bytes.Equal(bodies[from+i], e.Cmd), e.Index)
					}
				}
				for range 30 {
					body := make([]byte, 1+r.Intn(3000))
					if r.Intn(2) == 0 {
						body, large = make([]byte, directBytes+r.Intn(directBytes)), large+1
					}
					r.Read(body)
					bodies = append(bodies, body)
					entry := raftpb.Entry{Index: uint64(len(bodies)), Term: 1, Cmd: body}
					update := raftpb.Update{ShardID: 1, ReplicaID: 1, EntriesToSave: []raftpb.Entry{entry}}
					require.NoError(t, l.SaveRaftState([]raftpb.Update{update}, 1))
					check(len(bodies) - 1)
				}
				check(0)
				require.NoError(t, l.Close())
			}
			if require.Less(t, fs.opens, large/2, "a segment is tried once"); name == "strict" {
				require.InDelta(t, large, fs.writes, 4, "only the first batch after an open may lack its head")
			}
		})
	}
}

func TestFailedDirectWriteFailsTheLog(t *testing.T) {
	l, err := openFS(testOptions(1<<20), &directFS{fileSystem: newCrashFS(), writeErr: syscall.EIO})
	require.NoError(t, err)
	defer l.Close()
	entries := []raftpb.Entry{{Index: 1, Term: 1, Cmd: make([]byte, directBytes)}}
	require.ErrorIs(t, l.SaveRaftState([]raftpb.Update{{ShardID: 1, ReplicaID: 1, EntriesToSave: entries}}, 1),
		syscall.EIO)
}

func TestCacheKeepsTheNewestBytes(t *testing.T) {
	c, r := batchCache{limit: 2*cacheChunkBytes + 1000}, rand.New(rand.NewSource(1))
	type added struct {
		id   uint64
		off  uint32
		data []byte
	}
	var all []added
	for range 100 {
		b := added{off: r.Uint32() >> 1, data: make([]byte, 1+r.Intn(1<<r.Intn(21)))}
		r.Read(b.data)
		b.id = c.nextID(int64(b.off))
		c.add(b.data)
		all = append(all, b)
		since := int64(0)
		for i := len(all) - 1; i >= 0; i-- {
			b := all[i]
			got := c.get(b.id, b.off, uint32(len(b.data)))
			if since += int64(len(b.data)); since > c.limit {
				require.Nil(t, got)
			} else {
				require.True(t, bytes.Equal(b.data, got))
			}
		}
		require.Nil(t, c.get(0, b.off, 1), "a span that recovery has found")
	}
}
