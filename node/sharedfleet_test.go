package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/tierq/tierq/node/api"
)

// shared is the fleet of sharedFleet. Its first test opens it, and TestMain closes it.
var shared struct {
	open    sync.Once
	dev     Dev
	dir     string
	log     *os.File
	err     error
	tenants atomic.Int64
	failed  atomic.Bool
}

// sharedFleet returns a steady fleet that other tests use at the same time, and a context in a new tenant. The test
// must break nothing, and must rely on no placement and no figure of a host. The tenant's queues end with the test.
func sharedFleet(t *testing.T) (*Dev, context.Context) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short opens no fleet")
	}
	t.Parallel()
	shared.open.Do(func() { shared.err = openSharedFleet() })
	require.NoError(t, shared.err)
	// The context outlasts the test's own, because the cleanup uses it.
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
	t.Cleanup(cancel)
	d := &shared.dev
	awaitSteady(t, ctx, d)
	ctx = inNewTenant(t, ctx, d.Nodes, fmt.Sprint(testTenant, shared.tenants.Add(1)))
	t.Cleanup(func() {
		if t.Failed() {
			shared.failed.Store(true)
			t.Logf("the tenant is %s, and the hosts' log is %s", api.TenantOf(ctx), shared.log.Name())
			return
		}
		n := d.Nodes[0]
		for _, q := range n.member.FreshView(ctx).Queues(api.TenantOf(ctx)) {
			require.NoError(t, n.DeleteQueue(ctx, q.Name))
		}
	})
	return d, ctx
}

func openSharedFleet() (err error) {
	if shared.dir, err = os.MkdirTemp("", "tierq-fleet-"); err != nil {
		return err
	}
	if shared.log, err = os.Create(filepath.Join(shared.dir, "hosts.log")); err != nil {
		return err
	}
	encoder := zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig())
	log := zap.New(zapcore.NewCore(encoder, zapcore.Lock(shared.log), zapLevel))
	return openSteady(&shared.dev, shared.dir, log, nil)
}

// closeSharedFleet keeps the data and the log after a failure. The next sharedFleet opens a new fleet.
func closeSharedFleet(failed bool) error {
	if shared.log == nil {
		return nil
	}
	err := errors.Join(shared.dev.Close(), shared.log.Close())
	shared.open, shared.dev, shared.log = sync.Once{}, Dev{}, nil
	if err != nil || failed || shared.failed.Load() {
		return err
	}
	return os.RemoveAll(shared.dir)
}
