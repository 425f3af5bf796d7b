package main

import (
	"bytes"
	"compress/flate"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBodiesDifferOverManyLaps(t *testing.T) {
	b, seen := newBodies(1<<14), map[string]bool{}
	for range 10_000 {
		seen[string(b.next(256))] = true
	}
	require.Len(t, seen, 10_000)
}

func TestBodiesDoNotCompress(t *testing.T) {
	var packed bytes.Buffer
	w, err := flate.NewWriter(&packed, flate.BestCompression)
	require.NoError(t, err)
	b := newBodies(1 << 18)
	for range 1024 {
		_, err := w.Write(b.next(1024))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	require.GreaterOrEqual(t, packed.Len(), 1<<20)
}
