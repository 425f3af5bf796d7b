package engine

import (
	"testing"

	"github.com/lni/dragonboat/v4"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

func TestStoppedReplicaIsNotAStoppingHost(t *testing.T) {
	require.Equal(t, code.NotReplica, notProposed(7, dragonboat.ErrShardClosed).Code)
	require.Equal(t, code.ShuttingDown, notProposed(7, dragonboat.ErrClosed).Code)
}
