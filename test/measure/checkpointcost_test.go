//go:build linux

package measure

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

var (
	checkpointsFlag    = flag.Bool("checkpoints", false, "run the measurements TestCheckpointCost*")
	checkpointRateFlag = flag.Int("checkpoint-rate", 200, "publishes a second beside the measured rounds")
)

func needsCheckpointsFlag(t *testing.T) {
	rig.NeedsProcesses(t)
	if !*checkpointsFlag {
		t.Skip("takes minutes: ask for it with -checkpoints")
	}
}

// TestCheckpointCostOfAGibibyte prints the CPU of a round, and the latency of publishes before and during rounds.
func TestCheckpointCostOfAGibibyte(t *testing.T) {
	needsCheckpointsFlag(t)
	f := rig.NewFleet(t, 2, 1)
	c := f.Client(client.Options{})
	f.CreateQueue(c, "big", nil)
	random := rand.NewChaCha8([32]byte{})
	for range 2048 {
		batch := make([]client.Message, 512)
		for i := range batch {
			batch[i].Body = make([]byte, 1024)
			_, _ = random.Read(batch[i].Body)
		}
		_, err := c.Publish(t.Context(), "big", batch...)
		require.NoError(t, err)
	}
	f.AwaitCalm()
	measureRoundCPU(f, c)

	var mu sync.Mutex
	phase, took := "", map[string][]time.Duration{}
	enter := func(next string) {
		mu.Lock()
		defer mu.Unlock()
		phase = next
	}
	stop := publishAtRate(t, c, random, func(d time.Duration) {
		mu.Lock()
		defer mu.Unlock()
		took[phase] = append(took[phase], d)
	})
	const rounds = 3
	for i := range rounds {
		watchRound(t, c, func(next string) { enter(fmt.Sprint(next, i)) })
	}
	stop()
	report := func(name string, from, to int) {
		p99 := func(phase string) float64 {
			var all []time.Duration
			for i := from; i < to; i++ {
				all = append(all, took[fmt.Sprint(phase, i)]...)
			}
			slices.Sort(all)
			return all[len(all)*99/100].Seconds() * 1000
		}
		before, digest, disk := p99("before"), p99("digest"), p99("inspect")
		account.Measured(t,
			"%s, publish P99 at %d/s: before %.2f ms, digest %.2f ms (x %.2f), disk check %.2f ms (x %.2f)",
			name, *checkpointRateFlag, before, digest, digest/before, disk, disk/before)
	}
	for i := range rounds {
		report(fmt.Sprint("round ", i+1), i, i+1)
	}
	report("all rounds", 0, rounds)
}

// watchRound lets 30 s pass as the phase "before", runs a round, and tells when each phase begins.
func watchRound(t *testing.T, c *client.Client, enter func(phase string)) {
	enter("before")
	<-time.After(30 * time.Second)
	enter("digest")
	var once sync.Once
	round, err := c.CheckShard(t.Context(), "big", 0, func(r *tierqv1.CheckRound) {
		if r.Phase == "inspect" {
			once.Do(func() { enter(r.Phase) })
		}
	})
	require.NoError(t, err)
	require.Equal(t, "equal", round.Verdict)
	enter("done")
}

func measureRoundCPU(f *rig.Fleet, c *client.Client) {
	var at []time.Time
	cpu := map[*rig.Host][]float64{}
	watchRound(f.T, c, func(string) {
		at = append(at, time.Now())
		for _, h := range f.Full() {
			cpu[h] = append(cpu[h], float64(h.CPUTicks())/rig.TicksPerSecond)
		}
	})
	seconds := func(phase int) float64 { return at[phase+1].Sub(at[phase]).Seconds() }
	for _, h := range f.Full() {
		idle := (cpu[h][1] - cpu[h][0]) / seconds(0)
		cost := func(phase int) float64 { return cpu[h][phase+1] - cpu[h][phase] - idle*seconds(phase) }
		account.Measured(f.T,
			"host %d, CPU above idle (%.3f cores): digest %.2f s in %.0f s, disk check %.2f s in %.0f s",
			h.ID, idle, cost(1), seconds(1), cost(2), seconds(2))
	}
}

// publishAtRate publishes without waiting for answers, and counts each latency from the due time.
func publishAtRate(t *testing.T, c *client.Client, random *rand.ChaCha8, took func(time.Duration)) func() {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	all.Go(func() {
		for due := time.Now(); ctx.Err() == nil; due = due.Add(time.Second / time.Duration(*checkpointRateFlag)) {
			<-time.After(time.Until(due))
			body := make([]byte, 1024)
			_, _ = random.Read(body)
			answer := c.PublishAsync(t.Context(), "big", client.Message{Body: body})
			all.Go(func() {
				_, err := answer.Wait(t.Context())
				assert.NoError(t, err)
				took(time.Since(due))
			})
		}
	})
	return func() {
		cancel()
		all.Wait()
	}
}

// TestCheckpointCostOfIdleShards shows that 1,000 shards write nothing once their last message has been compared.
func TestCheckpointCostOfIdleShards(t *testing.T) {
	needsCheckpointsFlag(t)
	const interval, periods = 15 * time.Second, 6
	f := rig.LayFleet(t, 2, 1)
	for _, h := range f.Hosts {
		h.Configure(fmt.Sprintf("profile: many-shards\nanti_entropy: {interval: %v, scrub_interval: 1m}\n", interval))
		h.Configure(staysWarm)
		h.Start()
	}
	f.AwaitReady()
	c := f.Client(client.Options{RefreshEvery: -1, PublishTimeout: 2 * rig.ReadyWithin})
	names := make([]string, 1000)
	for i := range names {
		names[i] = fmt.Sprintf("idle-%04d", i)
	}
	f.CreateQueues(c, names)
	for _, name := range names {
		_, err := c.Publish(t.Context(), name, client.Message{Body: []byte("last")})
		require.NoError(t, err)
	}
	const rounds, scrubs = "tierq_check_rounds_total", `tierq_check_scrubs_total{result="sound"}`
	for last := -1; last != f.SumOfSeries(rounds); <-time.After(2 * interval) {
		last = f.SumOfSeries(rounds)
	}
	applied := func() (sum uint64) {
		for _, name := range names {
			index, err := f.Hosts[0].Applied(name)
			require.NoError(t, err)
			sum += index
		}
		return sum
	}
	entries, ran, scrubbed := applied(), f.SumOfSeries(rounds), f.SumOfSeries(scrubs)
	equal := f.SumOfSeries(rounds + `{verdict="equal"}`)
	<-time.After(periods * interval)
	account.Measured(t,
		"%d shards, after %d rounds (%d equal), over %d intervals of %v: %d entries, %d rounds, %d scrubs",
		len(names), ran, equal, periods, interval, applied()-entries, f.SumOfSeries(rounds)-ran,
		f.SumOfSeries(scrubs)-scrubbed)
	require.GreaterOrEqual(t, equal, len(names))
	require.Equal(t, entries, applied())
}
