package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHomeIsUnreachableOnceItsAnswerIsLongOverdue(t *testing.T) {
	l, now := newLink("home"), time.Now()
	l.take(now)
	l.answered()
	l.failed(now, func(int) time.Duration { return 0 })
	l.silentSince(now.Add(time.Minute))
	require.False(t, l.unreachable(now, homePatience), "a long poll broke: the fleet may replace a dead home")
	l.silentSince(now.Add(-homePatience - 1))
	require.True(t, l.unreachable(now, homePatience))
	l.take(now)
	require.True(t, l.unreachable(now, homePatience), "another call tries again")
	l.answered()
	require.False(t, l.unreachable(now, homePatience))
}
