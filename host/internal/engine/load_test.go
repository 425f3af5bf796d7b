package engine

import (
	"slices"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
)

func TestWriteLoadCountsBytesAndCommands(t *testing.T) {
	var l writeLoad
	update := []raftpb.Update{{EntriesToSave: make([]raftpb.Entry, 1)}}
	l.add(0, update, 1<<20)
	require.False(t, l.isHigh(0))
	l.add(time.Second, update, 7<<20)
	require.True(t, l.isHigh(2900*time.Millisecond))
	require.False(t, l.isHigh(3*time.Second))

	l.add(time.Hour, slices.Repeat(update, 2048), 0)
	require.True(t, l.isHigh(time.Hour))
}
