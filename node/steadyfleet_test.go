package node

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/queue/client"
)

// patientClient never gives up on an answer that is only slow. The leases in such an answer would be lost.
var patientClient = client.Options{AttemptTimeout: 5 * time.Minute, PingTimeout: 5 * time.Minute}

// steadyFleet is a devFleet whose hosts do not take each other for dead on a busy machine, so homes keep their leases.
func steadyFleet(t *testing.T, more ...func(*Config)) (*Dev, context.Context) {
	t.Helper()
	return steadyFleetOn(t, nil, more...)
}

// steadyFleetOn is steadyFleet on a network with faults.
func steadyFleetOn(t *testing.T, faults host.Faults, more ...func(*Config)) (*Dev, context.Context) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short opens no fleet")
	}
	t.Parallel()
	dir, d := t.TempDir(), &Dev{}
	log := testLog(t, zapLevel)
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	require.NoError(t, openSteady(d, dir, log, faults, more...))
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	awaitSteady(t, ctx, d)
	return d, ctx
}

// openSteady adds the hosts of a steady fleet to d. The caller closes d, also after an error.
func openSteady(d *Dev, dir string, log *zap.Logger, faults host.Faults, more ...func(*Config)) error {
	ports, err := FreePorts(1)
	if err != nil {
		return err
	}
	hosts, err := devHosts(DevConfig{Dir: dir, API: addr(ports[0])})
	if err != nil {
		return err
	}
	for _, h := range hosts {
		cfg := Config{Host: h.ID, Data: filepath.Join(dir, itoa(h.ID)), Hosts: hosts, Admin: "127.0.0.1:0"}
		for _, adjust := range more {
			adjust(&cfg)
		}
		n, err := open(cfg, Listeners{}, log, func(c *host.Config) { c.Silence, c.Faults = time.Minute, faults })
		if err != nil {
			return err
		}
		d.Nodes = append(d.Nodes, n)
	}
	return nil
}

func awaitSteady(t *testing.T, ctx context.Context, d *Dev) {
	t.Helper()
	for _, n := range d.Nodes {
		require.NoError(t, n.AwaitReady(ctx))
	}
	for _, n := range d.Nodes { // The catalog takes its newest level only after these reports.
		for _, other := range d.Nodes {
			reported := func() bool { return n == other || n.raft.Peers().CommandLevel(other.id) > 0 }
			require.Eventually(t, reported, time.Minute, time.Millisecond)
		}
	}
}
