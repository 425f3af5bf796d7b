package cold

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/peer"
)

var sampleNote = Note{Settings: 10<<32 + 11, ShardReport: peer.ShardReport{
	Shard: 99, Cold: true, Replica: 1, Leader: 2, Term: 3, LastIndex: 4, LastTerm: 5, Applied: 6, StoredBytes: 7,
	OverheadBytes: 8, DueMs: 0x0102030405060708, Groups: 12,
}}

func TestGoldenNote(t *testing.T) {
	golden, err := hex.DecodeString("01" +
		"0000000000000001" + "0000000000000002" + "0000000000000003" + "0000000000000004" + "0000000000000005" +
		"0000000000000006" + "0000000000000007" + "0000000000000008" + "0102030405060708" + "0000000a0000000b" +
		"0000000c")
	require.NoError(t, err)
	require.Equal(t, golden, sampleNote.Encode())
	got, err := Decode(99, golden)
	require.NoError(t, err)
	require.Equal(t, sampleNote, got)

	keeping := sampleNote
	keeping.UnmatchedBytes, golden[0] = 13, 2
	golden = append(golden, 0, 0, 0, 0, 0, 0, 0, 13)
	require.Equal(t, golden, keeping.Encode())
	got, err = Decode(99, golden)
	require.NoError(t, err)
	require.Equal(t, keeping, got)
}

func TestDecodeRefuses(t *testing.T) {
	good := sampleNote.Encode()
	for name, b := range map[string][]byte{
		"empty": nil, "short": good[:len(good)-1], "long": append(bytes.Clone(good), 0),
		"newer": append([]byte{noteVersion + 1}, good[1:]...),
	} {
		got, err := Decode(99, b)
		require.ErrorContains(t, err, "shard 99", name)
		require.Zero(t, got, name)
	}
}

func FuzzDecodeNote(f *testing.F) {
	f.Add(sampleNote.Encode())
	f.Add([]byte{noteVersion})
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := Decode(7, b)
		require.Equal(t, err == nil, n.Cold)
		if err == nil {
			require.Equal(t, b, n.Encode())
		}
	})
}
