package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func TestOptionsOfDispatchNeedNewHosts(t *testing.T) {
	f := &fakeFleet{older: 2}
	p, m := oldLevelPartition(t, f)
	fair := &queue.GroupConfig{Fair: true}
	require.NoError(t, p.mayStore(t.Context(), &queue.GroupConfig{}))
	err := p.mayStore(t.Context(), fair)
	require.True(t, code.Is(err, code.LimitReached))
	require.ErrorContains(t, err, "host 2 cannot apply: finish the upgrade")

	*f = fakeFleet{unheard: 2}
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		require.True(t, code.Is(p.mayStore(t.Context(), fair), code.Unavailable))
		require.GreaterOrEqual(t, time.Since(began), reportWait)
	})

	*f = fakeFleet{}
	require.ErrorContains(t, p.mayStore(t.Context(), &queue.GroupConfig{KeyBatches: true}), "KeyBatches needs")
	require.Empty(t, m.Log)
	require.NoError(t, p.mayStore(t.Context(), fair))
	require.EqualValues(t, queue.LevelDispatch, m.Meta().FormatLevel)
}
