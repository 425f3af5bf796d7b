package node

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/usermodel"
	"github.com/tierq/tierq/test/testseed"
)

var modelFor = flag.Duration("model", 0, "how long TestUsersModel begins new episodes; 0: one episode")

// TestUsersModel holds a fleet to docs/message-life.md. An episode is named for its seed.
func TestUsersModel(t *testing.T) {
	if testing.Short() {
		t.Skip("-short opens no fleet")
	}
	t.Parallel()
	first, began := testseed.Or(t, 1), time.Now()
	var total usermodel.Counts
	for seed := first; !t.Failed() && (seed == first || time.Since(began) < *modelFor); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			counts, err := usermodel.Episode(t.Context(), openModelFleet(t, seed), seed)
			total.Add(counts)
			t.Log(counts)
			if err != nil {
				t.Fatal(err)
			}
		})
	}
	t.Logf("seed %d, %v: %v", first, time.Since(began).Round(time.Second), total)
	require.Positive(t, total.Stories)
	require.Positive(t, total.Delivered)
}

// modelFleet is a fleet whose hosts share a clock that can be moved.
type modelFleet struct {
	*faultFleet
	*movableClock
}

// openModelFleet opens two full hosts and a witness for an odd seed, else three full hosts.
func openModelFleet(t *testing.T, seed uint64) modelFleet {
	clock, witnesses := &movableClock{booted: time.Now().Add(-time.Hour)}, int(seed%2)
	layout := layoutOf{full: 3 - witnesses, witnesses: witnesses, adjust: func(c *host.Config) {
		c.WallClock, c.BootClock = clock.Now, clock.boot
		c.RTT = 0 // the default
	}}
	return modelFleet{openFaultFleet(t, layout, time.Hour), clock}
}

func (f modelFleet) Client(next http.RoundTripper) *http.Client { return tenantHTTP(next) }

func (f modelFleet) Metered(tenant string, maxBytes int) func(http.RoundTripper) *http.Client {
	ctx := api.WithTenant(f.ctx, "")
	require.NoError(f, f.running()[0].PutTenant(ctx, api.TenantInfo{Name: tenant, MaxBytes: uint64(maxBytes)}))
	for _, n := range f.running() {
		require.Eventually(f, func() bool { _, ok := n.member.View().Tenant(tenant); return ok },
			time.Minute, time.Millisecond)
	}
	return func(next http.RoundTripper) *http.Client {
		return &http.Client{Transport: withHeader{next, "Tierq-Tenant", tenant}}
	}
}

func (f modelFleet) Namesake(queue string) { namesake(f.T, f.ctx, f.running, queue) }

func (f modelFleet) Addrs() (addrs []string) {
	for _, c := range f.configs {
		if c.Self().Role == RoleFull {
			addrs = append(addrs, c.Self().API)
		}
	}
	return addrs
}

// Advance moves wall time and boot time, as if all machines had slept.
func (f modelFleet) Advance(by time.Duration) {
	f.awaitReplicas()
	for _, n := range f.running() {
		n.raft.Clock().Reading() // puts off the next reading, which must not see one clock moved and the other not
	}
	f.ahead.Add(int64(by))
}

// Restart restarts the whole fleet, or one host with or without handing over.
func (f modelFleet) Restart(random *rand.Rand) {
	if random.IntN(2) == 0 {
		f.close()
		for i := range f.configs {
			f.start(i)
		}
	} else {
		i := random.IntN(len(f.Addrs()))
		if random.IntN(2) == 0 {
			require.NoError(f, f.running()[i].Close())
		}
		f.stop(i)
		f.start(i)
	}
	for _, n := range f.running() {
		require.NoError(f, n.AwaitReady(f.ctx))
	}
	f.awaitReplicas()
}

func (f modelFleet) awaitReplicas() {
	for _, n := range f.running()[:len(f.Addrs())] {
		require.Eventually(f, func() bool {
			v, err := n.raft.ReadCatalog(f.ctx)
			return err == nil && len(n.member.InService()) == len(v.AllQueues())
		}, time.Minute, 5*time.Millisecond, "host %d runs all replicas", n.id)
	}
}

// movableClock runs as fast as the machine's clock, and can jump ahead.
type movableClock struct {
	booted time.Time
	ahead  atomic.Int64
}

func (c *movableClock) boot() time.Duration {
	return time.Since(c.booted) + time.Duration(c.ahead.Load())
}

func (c *movableClock) Now() time.Time { return c.booted.Add(c.boot()).Round(0) }
