package work

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASmallBodyIsWholeIfTheRunnerDiesAtTheStart(t *testing.T) {
	body := bytes.Repeat([]byte("job "), 1000)
	in, err := newStdin(body)
	require.NoError(t, err)
	defer in.close()
	require.NoError(t, in.w.Close())
	got, err := io.ReadAll(in.r)
	require.NoError(t, err)
	require.Equal(t, body, got)
}

func TestABodyLargerThanThePipeArrivesWhole(t *testing.T) {
	body := bytes.Repeat([]byte("a job. "), 300_000)
	in, err := newStdin(body)
	require.NoError(t, err)
	defer in.close()
	go in.feed()
	got, err := io.ReadAll(in.r)
	require.NoError(t, err)
	require.True(t, bytes.Equal(body, got))
}
