package node

import (
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/client"
)

// embedded is a fleet with a log of its own.
type embedded struct {
	*Dev
	logs *observer.ObservedLogs
}

func openEmbedded(t *testing.T) embedded {
	core, logs := observer.New(zap.DebugLevel)
	d, err := OpenDev(DevConfig{Dir: t.TempDir(), API: anyLoopbackPort}, zap.New(core))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	for _, n := range d.Nodes {
		requireTold(t, n)
	}
	_, _, err = d.Nodes[0].CreateQueue(t.Context(), api.CreateQueue{Name: "q"})
	require.NoError(t, err)
	return embedded{d, logs}
}

func (e embedded) publish(t *testing.T) (address uint64) {
	c, err := client.New(client.Options{Addrs: []string{e.Nodes[0].APIAddr().String()}})
	require.NoError(t, err)
	defer c.Close(t.Context())
	r, err := c.Publish(t.Context(), "q", client.Message{Body: []byte("hello")})
	require.NoError(t, err)
	return r[0].Address
}

func (e embedded) engineLines() int {
	return e.logs.Filter(func(l observer.LoggedEntry) bool { return strings.HasPrefix(l.LoggerName, "raft.") }).Len()
}

func (e embedded) showsEngineSeries(t *testing.T) bool {
	families, err := e.Nodes[0].gatherer().Gather()
	require.NoError(t, err)
	return slices.ContainsFunc(families, func(f *dto.MetricFamily) bool {
		return strings.HasPrefix(f.GetName(), "dragonboat_")
	})
}

// The test is not parallel, because it must know all fleets of the process.
func TestTwoFleetsShareAProcess(t *testing.T) { fleettest.Run(t, testTwoFleetsShareAProcess) }

func testTwoFleetsShareAProcess(t *testing.T) {
	a := openEmbedded(t)
	require.True(t, a.showsEngineSeries(t))
	b := openEmbedded(t)
	require.False(t, a.showsEngineSeries(t) || b.showsEngineSeries(t), "the series would mix both fleets")
	require.Equal(t, []uint64{1, 2, 1}, []uint64{a.publish(t), a.publish(t), b.publish(t)})

	require.NoError(t, a.Close())
	lines := a.engineLines()
	require.Positive(t, lines)
	require.EqualValues(t, 2, b.publish(t))
	require.True(t, b.showsEngineSeries(t))
	_, _, err := b.Nodes[0].CreateQueue(t.Context(), api.CreateQueue{Name: "later"})
	require.NoError(t, err)
	require.Positive(t, b.engineLines(), "the fleet that stays takes the engine's lines")
	require.Equal(t, lines, a.engineLines(), "a closed fleet's logger is let go")
}
