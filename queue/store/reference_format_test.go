package store

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	goldenReference = "ff" + "01020304" + "ac02" + "07" + "8001" + "68656164"
	goldenExtent    = "01" + "0000000000000002" + "0000000000000001" + "0000000000000005" + "0000000000000009" +
		"0000000000000014" + "0000000000000016"
)

func TestGoldenReferences(t *testing.T) {
	ref := storedReference{sum: 0x01020304, index: 300, offset: 7, length: 128, head: []byte("head")}
	value := append(ref.appendPlace(nil), ref.head...)
	require.Equal(t, goldenReference, hex.EncodeToString(value))
	got, err := decodeReference(value)
	require.NoError(t, err)
	require.Equal(t, ref, got)

	e := extent{incarnation: 1, firstAddress: 5, lastAddress: 9, entries: IndexRange{20, 22}}
	require.Equal(t, goldenExtent, hex.EncodeToString(encodeExtent(2, e)))
	replica, back, err := decodeExtent(encodeExtent(2, e))
	require.NoError(t, err)
	require.Equal(t, e, back)
	require.EqualValues(t, 2, replica)
}

func FuzzReferences(f *testing.F) {
	for _, golden := range []string{goldenReference, goldenExtent} {
		seed, _ := hex.DecodeString(golden)
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if ref, err := decodeReference(data); err == nil {
			again, err := decodeReference(append(ref.appendPlace(nil), ref.head...))
			require.NoError(t, err)
			require.Equal(t, ref.wholeBytes(), again.wholeBytes())
		} else {
			require.True(t, IsDamaged(err))
		}
		if replica, e, err := decodeExtent(data); err == nil {
			require.Equal(t, data, encodeExtent(replica, e))
		} else {
			require.True(t, IsDamaged(err))
		}
	})
}

// FlushRounds is for the tests of package store_test.
func (s *Store) FlushRounds() uint64 {
	s.flush.mu.Lock()
	defer s.flush.mu.Unlock()
	return s.flush.rounds
}
