package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

// One host's wrong clock must not end a worker: that host gives its groups away within seconds.
func TestConsumerWaitsOutAWrongClock(t *testing.T) {
	require.True(t, worthWaiting(code.New(code.ClockSkew, "")))
	require.False(t, worthWaiting(code.New(code.UnknownQueue, "")))
}
