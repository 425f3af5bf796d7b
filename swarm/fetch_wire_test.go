package swarm

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

const goldenFetch = "testdata/fetch.txt"

var allKeys = Range{[]byte{0}, endOfKeys}

// sampleCalls returns a request of each operation, each followed by its reply.
func sampleCalls(t testing.TB) (calls [][]byte) {
	h := newMemSource(1, stateOf(2, 4, 8), 1<<30)
	defer h.Close()
	messages := []span{{key: addressKey(1), pairs: 1}, {key: addressKey(4), pairs: 1}}
	for _, q := range []fetchRequest{
		{op: fetchOpen, listing: 5, minIndex: 4, last: 3},
		{op: fetchAddresses, listing: 5, from: 1, last: 3},
		{op: fetchList, listing: 5, keys: allKeys},
		{op: fetchRead, listing: 5, spans: []span{{key: []byte("\x071655"), pairs: 3}}},
		{op: fetchRead, lineage: 1, spans: messages},
		{op: fetchKeep, listing: 5},
		{op: fetchRelease, listing: 5},
		{op: fetchKeep, listing: 5},
		{op: fetchScrub},
	} {
		q.shard, q.member = theShard, 9
		reply, err := h.replyTo(t.Context(), q.encode())
		require.NoError(t, err)
		calls = append(calls, q.encode(), reply)
	}
	return calls
}

func TestFetchGoldenBytes(t *testing.T) {
	var got []byte
	for i, b := range sampleCalls(t) {
		got = fmt.Appendf(got, "%c %x\n", "><"[i%2], b)
	}
	if *rewrite {
		require.NoError(t, os.WriteFile(goldenFetch, got, 0o644))
	}
	want, err := os.ReadFile(goldenFetch)
	require.NoError(t, err)
	require.Equal(t, string(want), string(got))
}

// FuzzFetchCalls takes its input for a request, and for each kind of reply.
func FuzzFetchCalls(f *testing.F) {
	calls := sampleCalls(f)
	for _, b := range calls {
		f.Add(b[1], b[2:len(b)-4])
	}
	f.Fuzz(func(t *testing.T, op byte, body []byte) {
		request := appendSum(append([]byte{fetchVersion, op}, body...), 0)
		state := stateOf(2, 4, 8)
		state.at.Index = 1<<64 - 1 // no listing waits
		h := newMemSource(1, state, 1<<30)
		for _, q := range [][]byte{calls[0], request, body} {
			reply, err := h.replyTo(t.Context(), q)
			require.NoError(t, err)
			require.True(t, sumFits(reply))
		}
		h.Close()
		require.Zero(t, h.open.Load())

		roundTrip(t, request, decodeFetchRequest, func(q fetchRequest) []byte { return q.encode() })
		roundTrip(t, body, decodeOpened, func(o opened) []byte { return o.append(nil) })
		roundTrip(t, body, func(b []byte) (spanList, error) { return decodeSpanList(b, allKeys) },
			func(l spanList) []byte { return l.append(nil) })
		roundTrip(t, body, func(b []byte) ([]uint64, error) { return decodeRuns(b, 1, 1<<48) },
			func(addresses []uint64) []byte { return appendRuns(nil, 1, addresses) })
		require.Error(t, spanList{allKeys, []span{{key: addressKey(4)}}}.check(0, body, testSchema))
	})
}

func roundTrip[T any](t *testing.T, raw []byte, decode func([]byte) (T, error), encode func(T) []byte) {
	if first, err := decode(raw); err == nil {
		second, err := decode(encode(first))
		require.NoError(t, err)
		require.Equal(t, first, second)
	}
}
