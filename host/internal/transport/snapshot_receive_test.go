package transport

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/engine"
)

func TestHostGivesAStreamUpBeforeTheEngine(t *testing.T) {
	settings, err := engine.ApplySoftSettings(false)
	require.NoError(t, err)
	i := slices.IndexFunc(settings, func(s engine.SoftSetting) bool { return s.Name == "SnapshotChunkTimeoutTick" })
	chunkTimeout := time.Duration(settings[i].Value) * time.Second
	require.Greater(t, chunkTimeout, streamSilence+streamSilence/4)
	require.Less(t, chunkTimeout, 2*streamSilence)
}
