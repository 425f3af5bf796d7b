//go:build linux

package measure

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// idleTime is how long an idle fleet is watched.
const idleTime = 5 * time.Second

// TestFaultIdle: a fleet that nobody uses writes nothing: no applied index moves. Its use of CPU and the growth of its data
// directories are printed.
func TestFaultIdle(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	rig.NewRand(t)
	f := rig.NewTenantFleet(t, 2, 1)
	c := f.Client(client.Options{RefreshEvery: -1})
	const queues = 3
	for i := range queues {
		name := fmt.Sprintf("idle-%d", i+1)
		f.CreateQueue(c, name, nil)
		_, err := c.Publish(context.Background(), name, client.Message{Body: []byte("x")})
		require.NoError(t, err)
		ds, err := c.Receive(context.Background(), name, "", client.ReceiveOptions{})
		require.NoError(t, err)
		require.Len(t, ds, 1)
		_, err = c.Ack(context.Background(), name, "", ds[0].Receipt)
		require.NoError(t, err)
	}
	indexes := func() map[string]uint64 {
		out := map[string]uint64{}
		for i := range queues {
			name := fmt.Sprintf("idle-%d", i+1)
			for _, h := range f.Full() {
				a, err := h.Applied(name)
				require.NoError(t, err)
				out[fmt.Sprintf("%s at host %d", name, h.ID)] = a
			}
		}
		return out
	}
	for i := range queues {
		f.AwaitConverged(fmt.Sprintf("idle-%d", i+1))
	}
	before := awaitQuiet(f, indexes)
	var cpu, bytes []int64
	for _, h := range f.Hosts {
		cpu, bytes = append(cpu, h.CPUTicks()), append(bytes, dirBytes(h.Dir))
	}
	began := time.Now()
	<-time.After(idleTime) // what is asserted is that nothing happens
	took := time.Since(began)
	require.Equal(t, before, indexes(), "an idle fleet applies nothing")
	for i, h := range f.Hosts {
		used := float64(h.CPUTicks()-cpu[i]) / rig.TicksPerSecond / took.Seconds()
		t.Logf("host %d (%s): %.1f %% of a core, data grew by %d bytes in %v", h.ID, h.Role, 100*used,
			dirBytes(h.Dir)-bytes[i], took.Round(time.Millisecond))
	}
	s := account.Totals{Sent: queues, Acknowledged: queues, Deliveries: queues}
	for i := range queues {
		s.Lost += account.Lost(f, fmt.Sprintf("idle-%d", i+1), "$default", 1)
	}
	account.Note(t, "", s)
	require.Zero(t, s.Lost)
}

// quietTime is how long nothing must be applied for a fleet to be idle: what was acked last is cleared away first.
const quietTime = 2 * time.Second

// awaitQuiet waits until no index has moved for quietTime.
func awaitQuiet(f *rig.Fleet, indexes func() map[string]uint64) map[string]uint64 {
	f.T.Helper()
	last, since := indexes(), time.Now()
	rig.Eventually(f.T, rig.ReadyWithin, "nothing is applied any more", func() error {
		if now := indexes(); !maps.Equal(now, last) {
			last, since = now, time.Now()
		}
		if time.Since(since) < quietTime {
			return rig.ErrNotYet
		}
		return nil
	})
	return last
}

// dirBytes is the size of all files under dir.
func dirBytes(dir string) int64 {
	var sum int64
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // files come and go under a running host
		}
		if info, err := d.Info(); err == nil {
			sum += info.Size()
		}
		return nil
	})
	return sum
}
