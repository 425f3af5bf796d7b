package lifecycle

import (
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

func TestGoldenAnchor(t *testing.T) {
	b := sampleAnchor().Encode()
	require.Equal(t, "5451414e43480001"+
		"0000000000000007"+"0000000000000003"+"0000000000000004"+"0000000000000005"+"0000000000000002"+
		"000000000000000101000000000000000a"+"0000000000000002040000000000000000"+
		"000000000000000303000000000000000b"+"000000000000000402000000000000000c"+"cf7310ff", hex.EncodeToString(b))
	got, err := DecodeAnchor(b)
	require.NoError(t, err)
	require.Equal(t, sampleAnchor(), got)
	for i := range b {
		_, err := DecodeAnchor(b[:i])
		require.Error(t, err, "cut at %d", i)
		b[i] ^= 1
		_, err = DecodeAnchor(b)
		require.Error(t, err, "flipped at %d", i)
		b[i] ^= 1
	}
}

func FuzzAnchor(f *testing.F) {
	b := sampleAnchor().Encode()
	f.Add(b[:len(b)-crc32.Size])
	f.Add(b[:anchorHeadBytes])
	f.Fuzz(func(t *testing.T, b []byte) {
		b = binary.BigEndian.AppendUint32(slices.Clone(b), crc32.Checksum(b, crcTable))
		if a, err := DecodeAnchor(b); err == nil {
			require.Equal(t, b, a.Encode())
			require.NotEmpty(t, a.Members.Addresses)
			require.LessOrEqual(t, a.Members.ConfigChangeId, a.Index)
		}
	})
}

func TestAnchorAdmits(t *testing.T) {
	for birth, want := range map[catalog.Birth][]queue.ReplicaID{
		catalog.BirthInitial: {1}, catalog.BirthNonVoting: {1, 4, 5}, catalog.BirthWitness: nil,
	} {
		for id := queue.ReplicaID(1); id <= 5; id++ {
			got := sampleAnchor().admits(catalog.Replica{ID: id, Birth: birth})
			require.Equal(t, slices.Contains(want, id), got, "replica %d, born %s", id, birth)
		}
	}
}

func TestStoredAnchorNeedsItsState(t *testing.T) {
	st, err := store.Open(t.TempDir(), store.Options{})
	require.NoError(t, err)
	defer st.Close()
	shard, err := st.Shard(7)
	require.NoError(t, err)
	stage, err := shard.Stage()
	require.NoError(t, err)
	stage.SetMark(sampleAnchor().Encode())
	require.NoError(t, stage.Merge(nil))

	_, marked, err := storedAnchor(shard)
	require.ErrorContains(t, err, "the state at index 0")
	require.False(t, marked, "a mark without its state must not replace the log")
}

func sampleAnchor() Anchor {
	return Anchor{Shard: 7, Applied: 3, Index: 4, Term: 5, Members: raftpb.Membership{
		ConfigChangeId: 2, Addresses: map[uint64]string{1: engine.Target(10)}, Removed: map[uint64]bool{2: true},
		Witnesses: map[uint64]string{3: engine.Target(11)}, NonVotings: map[uint64]string{4: engine.Target(12)},
	}}
}
