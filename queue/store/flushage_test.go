package store

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOldCommitsAreFlushed(t *testing.T) {
	s := openMem(t)
	s.flush.wrote(1, 1)
	require.False(t, s.flush.due())
	s.flush.firstAt.Store(new(time.Now().Add(-maxUnflushedTime)))
	s.flush.wrote(1, 1)
	require.Eventually(t, func() bool { return s.flush.firstAt.Load() == nil }, time.Minute, time.Millisecond)
}
