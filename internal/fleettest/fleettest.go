// Package fleettest runs a test with whole hosts on a fake clock and a network in memory.
//
// The clock is that of testing/synctest, which moves only when all goroutines of the test wait. A slow CPU or disk
// therefore starts no election and ends no lease, and tests can use the default timeouts. Files are real, but most
// fsyncs are skipped.
package fleettest

import (
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/tierq/tierq/internal/bootclock"
	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/internal/memnet"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/internal/waitlock"
)

// Delay is the network's one-way delay. Without a delay, calls in a loop would never let the clock move.
const Delay = 500 * time.Microsecond

// drain is how long after a test its goroutines may wait for their timeouts.
const drain = 15 * time.Minute

// start is when each test begins. Libraries measure from times that they take in init, so it lies in the future.
var start = time.Date(2040, time.March, 1, 12, 0, 0, 0, time.UTC)

// Run runs test on the fake clock, as the subtest "fake". The network replaces TCP for the whole process, so neither t
// nor a subtest may call Parallel. Everything that the test starts must end with it.
//
// With TIERQ_TEST_CLOCK=real, Run uses the real clock, TCP and fsyncs.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	switch clock := os.Getenv("TIERQ_TEST_CLOCK"); clock {
	case "", "fake":
		RunOnNet(t, func(t *testing.T, _ *memnet.Net) { test(t) })
	case "real":
		t.Run("real", test)
	default:
		t.Fatalf("TIERQ_TEST_CLOCK is %q: use fake or real", clock)
	}
}

// RunOnNet is Run for a test that changes the network, or relies on exact times. It always uses the fake clock.
func RunOnNet(t *testing.T, test func(*testing.T, *memnet.Net)) {
	t.Helper()
	// Setenv refuses a parallel test. The variable keeps hosts from raising the number of processors: a second
	// one would mostly spin between the steps of the clock.
	t.Setenv("GOMAXPROCS", "1")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	defer skipFsyncs()()
	emptyPools()
	defer emptyPools()
	w := startWatchdog(t.Name())
	defer w.stop()
	faketime.Test(t, func(*testing.T) {
		time.Sleep(time.Until(start))
		defer w.feed()()
		net := &memnet.Net{}
		net.SetDelay(memnet.Link{}, Delay)
		defer install(net)()
		// The bubble's own T refuses subtests, which tests use for the steps on one fleet.
		t.Run("fake", func(t *testing.T) { test(t, net) })
		net.Close()
		time.Sleep(drain)
	})
}

// Case is t.Run for a subtest that opens a fleet of its own.
func Case(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Run(t, test) })
}

// Real marks a fleet test that cannot run on the fake clock. The test belongs to the integration tier, and runs in
// parallel with others. needs names the reason.
func Real(t *testing.T, needs string) {
	t.Helper()
	testtier.Integration(t, needs)
	t.Parallel()
}

func install(net *memnet.Net) (restore func()) {
	restoreNet, restoreBoot := network.Replace(net), bootclock.Replace(start.Add(-time.Hour))
	restoreLocks, transport := waitlock.Replace(), http.DefaultTransport
	http.DefaultTransport = &http.Transport{DialContext: network.DialHTTP}
	return func() {
		http.DefaultTransport = transport
		restoreLocks()
		restoreBoot()
		restoreNet()
	}
}

// emptyPools clears every sync.Pool, which takes two collections. Pebble and net/http pool channels and timers, and
// those must neither enter nor leave a bubble.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}
