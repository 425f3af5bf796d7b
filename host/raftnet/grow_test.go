package raftnet

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLargeFrameIsCopiedLittleAsItArrives(t *testing.T) {
	require.Less(t, cap(extend(nil, pieceBytes, maxPayloadBytes)), 2*pieceBytes, "a header alone takes one piece")
	const length = 16<<20 + 100
	var payload []byte
	allocated := 0
	for len(payload) < length {
		before := cap(payload)
		if payload = extend(payload, min(length-len(payload), pieceBytes), length); cap(payload) != before {
			allocated += cap(payload)
		}
	}
	require.Len(t, payload, length)
	require.Less(t, allocated, length+2*pieceBytes)
}
