package node

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
)

// TestJoinWithTLS: a new host uses its certificate for the join too.
func TestJoinWithTLS(t *testing.T) { fleettest.Run(t, testJoinWithTLS) }

func testJoinWithTLS(t *testing.T) {
	f := openTLS(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cfg := f.Nodes[0].cfg
	cfg.Host, cfg.Admin, cfg.Data, cfg.TLS = 4, "off", filepath.Join(f.dir, "host-4"), &TLSFiles{}
	cfg.TLS.Cert, cfg.TLS.Key, cfg.TLS.CA = f.peer.Files(f.hostDir(4), time.Hour, "127.0.0.1", "tierq:///4")
	cfg.Hosts = append(slices.Clone(cfg.Hosts),
		HostConfig{ID: 4, Raft: freeport.For(t), Peer: freeport.For(t), API: freeport.For(t)})
	token, _, err := f.Nodes[0].CreateJoinToken(ctx, time.Hour)
	require.NoError(t, err)

	require.NoError(t, Join(ctx, cfg, token, zap.NewNop()))
	n, err := Open(cfg, Listeners{}, zap.NewNop())
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	require.NoError(t, n.AwaitReady(ctx))
}
