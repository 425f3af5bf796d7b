package backup

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
	"github.com/tierq/tierq/swarm"
)

// traffic says what a queue's messages look like, and how they leave.
type traffic struct {
	bodyBytes             int
	randomTTL, ids, grows bool
}

// nightly is an operator with a queue that changes between backups.
type nightly struct {
	Client // the calls that no save makes
	traffic
	t          *testing.T
	fleet      *fleet
	random     *rand.Rand
	now        queue.Stamp
	stored     []queue.Address // in the order in which they leave
	expires    map[queue.Address]queue.Stamp
	partitions int
	notes      []string
	// onStream, if set, runs before a host sends a partition.
	onStream func(name string, partition uint32) error
}

func emptyFleet(t *testing.T) *fleet {
	return &fleet{t: t, queues: map[string]uint64{}, restored: map[string]*queuetest.Machine{}}
}

func newNightly(t *testing.T, messages int, kind traffic) *nightly {
	f := emptyFleet(t)
	f.source, f.queues["orders"], f.queues["mail"] = queuetest.New(t), 4, 5
	f.options = f.source.Meta().Options
	n := &nightly{traffic: kind, t: t, fleet: f, random: rand.New(rand.NewPCG(1, 2)), now: 1000, partitions: 1,
		expires: map[queue.Address]queue.Stamp{}}
	var config queue.GroupConfig
	config.EnsureDefaults()
	n.do(&queue.Group{Stamp: n.now, Op: queue.GroupCreate, OperationID: 1, Name: "g", Config: config, FirstHome: 1})
	n.publish(messages)
	return n
}

func (n *nightly) do(c queue.Command) { require.Equal(n.t, code.OK, n.fleet.source.Do(c).Code) }

func (n *nightly) publish(count int) {
	address := n.fleet.source.Meta().Last
	for batch := range slices.Chunk(make([]queue.Message, count), 500) {
		for i := range batch {
			address++
			batch[i].Body = fmt.Appendf(nil, "%*d", n.bodyBytes, n.random.Uint32())
			if n.randomTTL {
				batch[i].ExpiresAt = n.now + 1 + queue.Stamp(n.random.IntN(100_000))
			}
			if n.ids {
				batch[i].DedupID, batch[i].Key = fmt.Append(nil, address), fmt.Append(nil, address%7)
			}
			n.stored, n.expires[address] = append(n.stored, address), batch[i].ExpiresAt
		}
		n.do(&queue.Enqueue{Stamp: n.now, Publishes: []queue.Publish{{Messages: batch}}})
	}
	slices.SortStableFunc(n.stored, func(a, b queue.Address) int { return int(n.expires[a]) - int(n.expires[b]) })
	require.EqualValues(n.t, len(n.stored), n.fleet.source.Meta().Counters.Messages)
}

// change lets count messages leave, and publishes as many.
func (n *nightly) change(count int) {
	switch last := n.stored[count-1]; {
	case n.grows:
	case n.randomTTL:
		n.now = n.expires[last]
		n.do(&queue.Retention{Stamp: n.now, Reclaim: slices.Sorted(slices.Values(n.stored[:count]))})
		n.stored = n.stored[count:]
	default:
		n.do(&queue.Retention{Stamp: n.now, DropTo: last})
		n.stored = n.stored[count:]
	}
	n.publish(count)
}

func (n *nightly) FleetStatus(context.Context) (*tierqv1.FleetStatusResponse, error) {
	return &tierqv1.FleetStatusResponse{Tenant: DefaultTenant}, nil
}

func (n *nightly) ListTenants(context.Context) ([]*tierqv1.Tenant, error) {
	return []*tierqv1.Tenant{{Name: DefaultTenant, Queues: 2}}, nil
}

func (n *nightly) ListQueues(context.Context, string) ([]*tierqv1.Queue, error) {
	return []*tierqv1.Queue{{Name: "mail"}, {Name: "orders"}}, nil
}

func (n *nightly) SnapshotQueue(ctx context.Context, name string) (*tierqv1.SnapshotQueueResponse, error) {
	n.fleet.options.Partitions = uint32(n.partitions)
	r, err := n.fleet.SnapshotQueue(ctx, name)
	require.NoError(n.t, err)
	r.Partitions = slices.Repeat(r.Partitions, n.partitions)
	return r, nil
}

func (n *nightly) SaveShard(ctx context.Context, addr, name string, partition uint32, w io.Writer) error {
	if n.onStream != nil {
		if err := n.onStream(name, partition); err != nil {
			return err
		}
	}
	return n.fleet.SaveShard(ctx, addr, name, partition, w)
}

func (n *nightly) on(base string) Fleet {
	n.notes = nil
	return Fleet{
		Base: base,
		As:   func(_ context.Context, _ string, f func(Client) error) error { return f(n) },
		Note: func(text string) { n.notes = append(n.notes, text) },
	}
}

func (n *nightly) save(base string) (dir string, p Partition) {
	dir = n.t.TempDir()
	return dir, n.saveTo(dir, base)
}

func (n *nightly) saveTo(dir, base string) Partition {
	_, err := n.on(base).Save(n.t.Context(), []string{"orders"}, dir, nil)
	require.NoError(n.t, err)
	return n.requireWhole(dir)
}

// requireWhole checks that a directory holds the queue's present state and no other file.
func (n *nightly) requireWhole(dir string) Partition {
	m, err := Verify(dir, nil)
	require.NoError(n.t, err)
	manifest, err := m.Encode()
	require.NoError(n.t, err)
	total := uint64(len(manifest))
	for _, q := range m.Queues {
		for _, p := range q.Partitions {
			require.Equal(n.t, rootOf(n.t, n.fleet.source), p.Root)
			total += p.TotalBytes()
		}
	}
	require.Equal(n.t, total, bytesBeside(n.t, dir, nil))
	return m.Queues[0].Partitions[0]
}

func rootOf(t *testing.T, m *queuetest.Machine) string {
	z := m.Freeze()
	defer z.Close()
	s, _, err := swarm.Digest(z.Each)
	require.NoError(t, err)
	return hex.EncodeToString(s.Root[:])
}

func filesIn(t *testing.T, dir string) (files []os.FileInfo) {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		info, err := e.Info()
		require.NoError(t, err)
		files = append(files, info)
	}
	return files
}

// bytesBeside sums the files of dir that are no hard links to the shared files.
func bytesBeside(t *testing.T, dir string, shared []os.FileInfo) (n uint64) {
	for _, f := range filesIn(t, dir) {
		if !slices.ContainsFunc(shared, func(s os.FileInfo) bool { return os.SameFile(f, s) }) {
			n += uint64(f.Size())
		}
	}
	return n
}

func restoredRoot(t *testing.T, dir string) string {
	fresh := emptyFleet(t)
	_, err := Restore(t.Context(), fresh, dir, RestoreOptions{})
	require.NoError(t, err)
	require.NoError(t, fresh.restored["orders"].Check())
	return rootOf(t, fresh.restored["orders"])
}

func TestSecondBackupWritesOnlyWhatIsNew(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]traffic{
		"in order":             {bodyBytes: 1024},
		"random times to live": {bodyBytes: 1024, randomTTL: true},
		"small with dedup ids": {bodyBytes: 16, randomTTL: true, ids: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNightly(t, 10_000, kind)
			first, _ := n.save("")
			n.change(100)
			second, p := n.save(first)
			require.Empty(t, n.notes)
			plain, whole := n.save("")
			written := bytesBeside(t, second, filesIn(t, first))
			share := 100 * float64(written) / float64(whole.Bytes)
			t.Logf("1 %% changed: %d of %d bytes written (%.2f %%)", written, whole.Bytes, share)
			require.LessOrEqual(t, share, 3.0)
			require.Equal(t, bytesBeside(t, second, nil)-written, p.ReusedBytes)

			require.NoError(t, os.RemoveAll(first))
			n.requireWhole(second)
			// A restore renews epochs, so the restored root is compared with that of a restored plain backup.
			got, want := restoredRoot(t, second), restoredRoot(t, plain)
			t.Logf("base deleted: restored root %.16s, from a plain backup %.16s", got, want)
			require.Equal(t, want, got)
		})
	}
}

func TestChainStaysBounded(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]traffic{
		"in order":             {bodyBytes: 1024},
		"random times to live": {bodyBytes: 1024, randomTTL: true},
		"growing":              {bodyBytes: 1024, grows: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const nights = 80
			n := newNightly(t, 400, kind)
			base, _ := n.save("")
			var mean, most float64
			for range nights {
				n.change(4)
				dir, p := n.save(base)
				require.Empty(t, n.notes)
				require.LessOrEqual(t, len(filesIn(t, dir)), maxPacks+2)
				require.Less(t, float64(p.TotalBytes()), 2.02*float64(p.StateBytes))
				share := 100 * float64(p.TotalBytes()-p.ReusedBytes) / float64(p.StateBytes)
				mean, most = mean+share/nights, max(most, share)
				require.NoError(t, os.RemoveAll(base))
				base = dir
			}
			t.Logf("%d saves: %.1f %% written on average, %.1f %% at most", nights, mean, most)
			require.Less(t, mean, 4.0)
			plain, _ := n.save("")
			require.Equal(t, restoredRoot(t, plain), restoredRoot(t, base))
		})
	}
}

// packedBase returns a queue, and a backup with two packs that is a little older.
func packedBase(t *testing.T) (*nightly, string) {
	n := newNightly(t, 400, traffic{bodyBytes: 1024})
	first, _ := n.save("")
	n.change(10)
	base, _ := n.save(first)
	n.change(10)
	return n, base
}

func TestDamageIsNotInherited(t *testing.T) {
	t.Parallel()
	n, packed := packedBase(t)
	plain, _ := n.save("")
	n.change(1)
	for _, base := range []string{packed, plain} {
		for _, file := range filesIn(t, base) {
			if file.Name() == ManifestFile {
				continue
			}
			path := filepath.Join(base, file.Name())
			sound, err := os.ReadFile(path)
			require.NoError(t, err)
			damages := [][]byte{nil, sound[:len(sound)-1], append(slices.Clone(sound), 0)}
			for _, at := range []int{0, 60, len(sound) / 2, len(sound) - 1} { // 60 lies in a dead pair
				flipped := slices.Clone(sound)
				flipped[at] ^= 1
				damages = append(damages, flipped)
			}
			for _, damaged := range damages {
				require.NoError(t, removeFile(path))
				if damaged != nil {
					require.NoError(t, os.WriteFile(path, damaged, 0o600))
				}
				_, err := Restore(t.Context(), n.fleet, base, RestoreOptions{As: "copy"})
				require.True(t, IsCorrupt(err), "%v", err)
				require.ErrorContains(t, err, file.Name())
				require.Empty(t, n.fleet.restored)
				_, p := n.save(base)
				require.False(t, p.packed())
				require.Len(t, n.notes, 1)
				require.Contains(t, n.notes[0], base+" is damaged")
			}
			require.NoError(t, os.WriteFile(path, sound, 0o600))
		}
	}
}

// The test replaces hardLink, so it runs alone.
func TestBaseOfAnotherShape(t *testing.T) {
	t.Run("unchanged", func(t *testing.T) {
		n, _ := packedBase(t)
		base, whole := n.save("")
		_, p := n.save(base)
		require.Equal(t, whole.Bytes, p.ReusedBytes)
		require.Equal(t, whole.Bytes, p.PackBytes)
	})
	t.Run("other messages at the same addresses", func(t *testing.T) {
		_, base := packedBase(t)
		n := newNightly(t, 400, traffic{bodyBytes: 1023})
		_, p := n.save(base)
		require.Zero(t, p.ReusedBytes)
		require.Empty(t, n.notes)
	})
	t.Run("nothing in common", func(t *testing.T) {
		n, base := packedBase(t)
		n.fleet.source, n.stored = queuetest.New(t), nil
		n.publish(1)
		_, p := n.save(base)
		require.Equal(t, "orders.0.stream", p.File)
	})
	t.Run("restored", func(t *testing.T) {
		n, base := packedBase(t)
		_, err := Restore(t.Context(), n.fleet, base, RestoreOptions{Replace: 4})
		require.NoError(t, err)
		n.fleet.source = n.fleet.restored["orders"]
		_, p := n.save(base)
		require.Less(t, p.TotalBytes()-p.ReusedBytes, p.StateBytes/50)
	})
	t.Run("more queues and partitions", func(t *testing.T) {
		n, base := packedBase(t)
		n.partitions = 2
		dir := t.TempDir()
		m, err := n.on(base).SaveAll(t.Context(), dir, nil)
		require.NoError(t, err)
		n.requireWhole(dir)
		require.Equal(t, []string{"queue mail is not in the base, and is written whole"}, n.notes)
		require.NotZero(t, m.Queues[1].Partitions[0].ReusedBytes)
	})
	t.Run("symbolic link", func(t *testing.T) {
		n, _ := packedBase(t)
		base, p := n.save("")
		elsewhere := filepath.Join(t.TempDir(), p.File)
		require.NoError(t, os.Rename(filepath.Join(base, p.File), elsewhere))
		require.NoError(t, os.Symlink(elsewhere, filepath.Join(base, p.File)))
		dir, _ := n.save(base)
		require.Contains(t, n.notes[0], "symbolic link")
		require.NoError(t, os.Remove(elsewhere))
		n.requireWhole(dir)
	})
	t.Run("no hard links", func(t *testing.T) {
		n, _ := packedBase(t)
		n.partitions = 2
		base, _ := n.save("")
		hardLink = func(from, to string) error { return &os.LinkError{Old: from, New: to, Err: syscall.EXDEV} }
		defer func() { hardLink = os.Link }()
		_, p := n.save(base)
		require.False(t, p.packed())
		require.Len(t, n.notes, 1)
		require.Contains(t, n.notes[0], "copied whole")
	})
}

func TestSaveOnBaseIsInterrupted(t *testing.T) {
	t.Parallel()
	t.Run("cut stream", func(t *testing.T) {
		n, base := packedBase(t)
		for _, n.fleet.cut = range []int{1, 36, 300_000} {
			_, p := n.save(base)
			require.NotZero(t, p.ReusedBytes)
			require.Empty(t, n.notes)
		}
	})
	t.Run("canceled", func(t *testing.T) {
		n, base := packedBase(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		dir := t.TempDir()
		_, err := n.on(base).Save(ctx, []string{"orders"}, dir, func(string, int, uint64, uint64) { cancel() })
		require.ErrorIs(t, err, context.Canceled)
		require.Empty(t, n.notes)
		require.Empty(t, filesIn(t, dir))
	})
	t.Run("killed before the manifest", func(t *testing.T) {
		n, base := packedBase(t)
		dir, _ := n.save(base)
		for _, next := range []string{base, "", base} {
			require.NoError(t, os.Remove(filepath.Join(dir, ManifestFile)))
			n.change(1)
			require.Equal(t, next != "", n.saveTo(dir, next).ReusedBytes > 0)
			_, err := Verify(base, nil)
			require.NoError(t, err)
		}
	})
	t.Run("base deleted", func(t *testing.T) {
		n, base := packedBase(t)
		n.onStream = func(string, uint32) error { return os.RemoveAll(base) }
		_, p := n.save(base)
		require.NotZero(t, p.ReusedBytes)
	})
	t.Run("queue deleted", func(t *testing.T) {
		n, base := packedBase(t)
		n.partitions = 2
		base, _ = n.save(base)
		n.onStream = func(name string, partition uint32) error {
			if name == "orders" && partition == 1 {
				return code.New(code.UnknownQueue, "no queue")
			}
			return nil
		}
		dir := t.TempDir()
		m, err := n.on(base).SaveAll(t.Context(), dir, nil)
		require.NoError(t, err)
		require.Len(t, m.Queues, 1)
		n.requireWhole(dir)
	})
}

func TestBrokenConnectionIsNoDamage(t *testing.T) {
	broken := fmt.Errorf("host one: %w", io.ErrUnexpectedEOF)
	err := pipe(func(io.Writer) error { return broken }, func(r io.Reader) error {
		_, _, err := swarm.Verify(r, queue.VerifyPair)
		return err
	})
	require.Equal(t, broken, err)
}

func TestQueueNamedTwiceIsSavedOnce(t *testing.T) {
	n, packed := packedBase(t)
	for _, base := range []string{"", packed} {
		m, err := n.on(base).Save(t.Context(), []string{"orders", "orders"}, t.TempDir(), nil)
		require.NoError(t, err)
		require.Len(t, m.Queues, 1)
		require.Empty(t, n.notes)
	}
}

func (*nightly) HoldLetters(context.Context, *tierqv1.HoldLettersRequest) (*tierqv1.HoldLettersResponse, error) {
	return &tierqv1.HoldLettersResponse{Since: 1}, nil
}
