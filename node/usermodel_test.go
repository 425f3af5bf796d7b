package node

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/internal/usermodel"
	"github.com/tierq/tierq/internal/usermodel/commands"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/test/testseed"
)

var modelFor = flag.Duration("model", 0, "how long TestUsersModel begins new episodes; 0: one episode")

// TestUsersModel holds a fleet to docs/reference/message-life.md. An episode is named for its seed.
func TestUsersModel(t *testing.T) {
	runModel(t, false)
}

// TestUsersModelCold is TestUsersModel on a fleet whose queues go cold after a second.
func TestUsersModelCold(t *testing.T) {
	runModel(t, true)
}

// TestUsersModelLimits holds a fleet to docs/reference/flow-control.md. An episode is named for its seed.
func TestUsersModelLimits(t *testing.T) {
	testtier.Integration(t, "seconds of CPU for each episode")
	first, began := testseed.Or(t, 1), time.Now()
	for seed := first; !t.Failed() && (seed < first+3 || time.Since(began) < *modelFor); seed++ {
		fleettest.Case(t, fmt.Sprint(seed), func(t *testing.T) {
			if err := usermodel.LimitsEpisode(t.Context(), openModel(t, seed, seed%3 == 0), seed); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// runModel runs an episode of stories and one of races for each seed. Unless the fleet is cold, it adds stories until
// every pair of features has met, because timing decides some steps.
func runModel(t *testing.T, cold bool) {
	testtier.Integration(t, "a quarter of a minute of CPU for each episode")
	first, began := testseed.Or(t, 1), time.Now()
	var total usermodel.Counts
	var races usermodel.RaceCounts
	lacksPairs := func() bool { return !cold && len(total.Unmet()) > 0 }
	for seed := first; !t.Failed() && (seed == first || seed < first+5 && lacksPairs() ||
		time.Since(began) < *modelFor); seed++ {
		fleettest.Case(t, fmt.Sprint(seed), func(t *testing.T) {
			fleet := openModel(t, seed, cold)
			if cooling, ok := fleet.(*coolingModelAdapter); ok {
				t.Cleanup(cooling.requireWakes)
			}
			counts, err := usermodel.Episode(t.Context(), fleet, seed)
			total.Add(counts)
			t.Log(counts, counts.Unmet())
			if err != nil {
				t.Fatal(err)
			}
		})
		if seed == first || *modelFor > 0 {
			fleettest.Case(t, fmt.Sprint(seed, "-races"), func(t *testing.T) {
				counts, err := usermodel.RaceEpisode(t.Context(), openModel(t, seed, cold), seed)
				races.Add(counts)
				t.Log(counts)
				if err != nil {
					t.Fatal(err)
				}
			})
		}
	}
	t.Logf("seed %d, %v: %v; %v", first, time.Since(began).Round(time.Second), total, races)
	require.Positive(t, races.Confirmed)
	require.Positive(t, races.Late)
	require.Positive(t, races.Growths)
	require.Positive(t, total.Sums)
	require.Positive(t, total.Stories)
	require.Positive(t, total.Delivered)
	require.Positive(t, total.Filtered)
	require.Positive(t, total.Fired)
	require.Positive(t, total.Acted)
	require.Positive(t, total.Returned)
	require.Positive(t, total.Restored)
	require.False(t, lacksPairs(), "no story has used: %q", total.Unmet())
}

// modelAdapter implements usermodel.Lagging. The hosts share a clock that can be moved.
type modelAdapter struct {
	*faultFleet
	*movableClock
	commands.Commands
}

func openModel(t *testing.T, seed uint64, cold bool) usermodel.Lagging {
	if cold {
		return &coolingModelAdapter{modelAdapter: openModelFleet(t, seed, coolsAtOnce)}
	}
	return openModelFleet(t, seed, nil)
}

// openModelFleet opens two full hosts and a witness for an odd seed, else three full hosts.
func openModelFleet(t *testing.T, seed uint64, config func(*Config)) modelAdapter {
	clock, witnesses := &movableClock{booted: time.Now().Add(-time.Hour)}, int(seed%2)
	layout := layoutOf{full: 3 - witnesses, witnesses: witnesses, config: config, adjust: func(c *host.Config) {
		c.WallClock, c.BootClock = clock.Now, clock.boot
	}}
	f := openFaultFleet(t, layout, time.Hour)
	return modelAdapter{f, clock, commands.Commands{APIs: f.apiAddrs(), NewDir: t.TempDir}}
}

func (f *faultFleet) apiAddrs() (addrs []string) {
	for _, c := range f.configs {
		if c.Self().Role == RoleFull {
			addrs = append(addrs, c.Self().API)
		}
	}
	return addrs
}

func (f modelAdapter) Client(next http.RoundTripper) *http.Client { return tenantHTTP(next) }

func (f modelAdapter) Metered(tenant string, maxBytes int) func(http.RoundTripper) *http.Client {
	ctx := api.WithTenant(f.ctx, "")
	require.NoError(f, f.running()[0].PutTenant(ctx, api.TenantInfo{Name: tenant, MaxBytes: uint64(maxBytes)}))
	for _, n := range f.running() {
		fleettest.Await(f, func() bool { _, ok := n.member.View().Tenant(tenant); return ok })
	}
	return func(next http.RoundTripper) *http.Client {
		return &http.Client{Transport: withHeader{next, "Tierq-Tenant", tenant}}
	}
}

func (f modelAdapter) Namesake(queue string) { namesake(f.T, f.ctx, f.running, queue) }

// Advance moves wall time and boot time, as if all machines had slept.
func (f modelAdapter) Advance(by time.Duration) {
	f.awaitReplicas()
	for _, n := range f.running() {
		n.raft.Clock().Reading() // puts off the next reading, which must not see one clock moved and the other not
	}
	f.ahead.Add(int64(by))
}

func (f modelAdapter) Lag(random *rand.Rand) {
	f.net.Heal()
	lag := time.Duration(10+random.IntN(40)) * time.Millisecond
	f.deaf(uint64(1+random.IntN(len(f.Addrs()))), faultnet.Rule{Delay: lag, Only: faultnet.Entries})
}

// Restart restarts the whole fleet, or one host with or without handing over.
func (f modelAdapter) Restart(random *rand.Rand) {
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

func (f modelAdapter) awaitReplicas() {
	for _, n := range f.running()[:len(f.Addrs())] {
		fleettest.Await(f, func() bool {
			v, err := n.raft.ReadCatalog(f.ctx)
			if err != nil {
				return false
			}
			var shards []uint64
			for _, q := range v.AllQueues() {
				shards = append(shards, q.Shards...)
			}
			if !n.raft.Cold().On() {
				return len(n.member.InService()) == len(shards)
			}
			return !slices.ContainsFunc(shards, func(shard uint64) bool {
				return n.member.Local(shard) == nil && !n.raft.Cold().Is(shard)
			})
		}, "host %d runs all replicas", n.id)
	}
}

// coolingModelAdapter implements usermodel.Cooling.
type coolingModelAdapter struct {
	modelAdapter
	woken int               // the queues that were cold at the end of a rest, and have run since
	cold  map[uint64]uint64 // the shards that were cold then, with their applied indexes
}

// Rest waits until three quarters of the idle queues are cold. The others have woken early, and so wait longer.
func (f *coolingModelAdapter) Rest() {
	cold := f.awaitCold(3)
	f.countWakes()
	f.cold = cold
}

// awaitCold waits until so many quarters of the used queues without a lease or parked letter are cold,
// and returns the cold ones.
func (f *coolingModelAdapter) awaitCold(quarters int) map[uint64]uint64 {
	n, cold := f.running()[0], map[uint64]uint64{}
	leases := func(g queue.GroupInfo) bool { return g.Counters.Leased+g.Exports > 0 }
	require.EventuallyWithT(f, func(c *assert.CollectT) {
		var idle []string
		clear(cold)
		for _, q := range n.member.View().AllQueues() {
			shard := q.Shards[0]
			if note, ok := n.raft.Cold().Note(shard); ok && note.Applied > 0 {
				cold[shard] = note.Applied
			} else if strings.HasSuffix(q.Name, usermodel.LettersSuffix) {
				continue // A dead-letter queue runs for ten minutes after the deletion of a group that has sent to it.
			} else if f.paces(shard) {
				continue
			} else if part := n.member.Local(shard); part != nil && !slices.ContainsFunc(part.State().Groups(), leases) {
				idle = append(idle, q.Name+f.rests(shard))
			}
		}
		assert.GreaterOrEqual(c, 4*len(cold), quarters*(len(cold)+len(idle)), strings.Join(idle, "\n"))
	}, 90*time.Second, 100*time.Millisecond, "idle queues go cold")
	return cold
}

// paces says whether a spent rate or a hold keeps a shard running.
func (f *coolingModelAdapter) paces(shard uint64) bool {
	return slices.ContainsFunc(f.running(), func(n *Node) bool {
		part := n.member.Local(shard)
		return part != nil && part.Pacing()
	})
}

// rests describes the replicas of a shard that runs.
func (f *coolingModelAdapter) rests(shard uint64) (text string) {
	for i, n := range f.running() {
		r, _ := f.running()[(i+1)%len(f.configs)].raft.Peers().Reported(n.id, shard)
		_, may := n.mayCool(shard, queue.Index(r.Applied), false)
		text += fmt.Sprintf("; host %d: leader %d, term %d, applied %d of %d, rest %d, cold %v, may cool %v",
			n.id, r.Leader, r.Term, r.Applied, r.LastIndex, r.Rest, r.Cold, may)
	}
	return text
}

func (f *coolingModelAdapter) countWakes() {
	for shard, applied := range f.cold {
		if note, _ := f.running()[0].raft.Cold().Note(shard); note.Applied != applied {
			f.woken++
		}
	}
}

// requireWakes ends an episode: queues have gone cold and woken, and nothing keeps an idle queue running.
func (f *coolingModelAdapter) requireWakes() {
	if !f.Failed() {
		f.countWakes()
		f.Logf("%d times a queue was seen cold and has run again", f.woken)
		require.GreaterOrEqual(f, f.woken, 10)
		f.awaitCold(4)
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
