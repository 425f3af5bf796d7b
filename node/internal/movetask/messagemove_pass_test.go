package movetask

import (
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// pageOf makes a message for each letter of keys, from address 1 on. A dash is a message without a key.
func pageOf(keys string, bodyBytes uint64) (page []found) {
	for i, key := range keys {
		m := &tierqv1.BrowsedMessage{Address: uint64(i + 1), BodyBytes: bodyBytes}
		if key != '-' {
			m.Key = []byte{byte(key)}
		}
		page = append(page, found{BrowsedMessage: m})
	}
	return page
}

func hindered(by map[uint64]code.Code) func(found) error {
	return func(m found) error {
		if c, ok := by[m.GetAddress()]; ok {
			return code.New(c, "")
		}
		return nil
	}
}

func TestAPassKeepsTheOrderOfEachKey(t *testing.T) {
	p := newPasses([]uint64{0, 8, 3})
	require.Equal(t, place{1, 1}, p.at)
	page := pageOf("aab-ab-c", 1)
	for range 2 { // The target refuses the first batch.
		batch, next := p.choose(page, 0, hindered(map[uint64]code.Code{2: code.Backpressure, 4: code.TooLarge}))
		require.Equal(t, []uint64{1, 3, 6, 7, 8}, addressesOf(batch))
		require.Zero(t, next)
	}
	p.advance(0)
	batch, _ := p.choose(pageOf("aaa", 1), 0, hindered(nil))
	require.Len(t, batch, 3, "a key waits only in its own partition")
	p.advance(0)
	require.True(t, p.ended())
	require.True(t, code.Is(p.forNow, code.Backpressure) && code.Is(p.forGood, code.TooLarge))

	p.beginAgain()
	require.Equal(t, place{1, 2}, p.at)
	p.advance(0)
	require.True(t, p.ended() && p.forNow == nil && p.forGood == nil)
}

func TestABatchFitsOneCommand(t *testing.T) {
	for bodyBytes, want := range map[uint64]int{400 << 10: 2, 8 << 20: 1} {
		batch, next := newPasses([]uint64{4}).choose(pageOf("----", bodyBytes), 0, hindered(nil))
		require.Len(t, batch, want)
		require.EqualValues(t, want+1, next)
	}
}
