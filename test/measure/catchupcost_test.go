//go:build linux

package measure

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/damage"
	"github.com/tierq/tierq/test/internal/rig"
)

var catchUpFlag = flag.Int("catchup", 0, "run the measurement TestCatchUpCost, over so many MiB of messages")

const (
	benchLogEntries = 1000
	baselineTime    = 20 * time.Second
)

// TestCatchUpCost prints what a host's return costs, by a fetch and by Raft's stream, and what a heal costs.
func TestCatchUpCost(t *testing.T) {
	rig.NeedsProcesses(t)
	if *catchUpFlag == 0 {
		t.Skip("takes minutes: ask for it with -catchup")
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintln(table, "WAY\tSOURCES\tAWAY\tMOVED\tLEADER SENT\tLEVEL\tSERVES\tSTOPPED\tP99 BEFORE\tTO LEVEL\tTO SERVES")
	for sources := 1; sources <= 2; sources++ {
		for _, way := range []string{"fetch", "stream"} {
			t.Run(fmt.Sprint(way, sources), func(t *testing.T) {
				b := startCatchUpBench(t, way, sources+1)
				row := func(name, cells string) { fmt.Fprintf(table, "%s\t%d\t%s\t%s\n", way, sources, name, cells) }
				b.publish(b.messages, noTTL)
				for _, percent := range []int{1, 10, 100} {
					row(fmt.Sprint(percent, " %"), b.absence(func() { b.turnOver(b.messages * percent / 100) }))
				}
				if way == "fetch" {
					row("heal", b.heal())
				}
			})
		}
	}
	t.Run("ttl", func(t *testing.T) { // once only: the search for expired messages takes nine minutes a GiB
		b := startCatchUpBench(t, "fetch", 3)
		b.fillWithTTLs()
		fmt.Fprintf(table, "fetch\t2\t1 %%, random TTL\t%s\n", b.absence(b.expire))
	})
}

// catchUpBench has one queue, "big", of 1 KiB messages that do not compress.
type catchUpBench struct {
	*rig.Fleet
	c                  *client.Client
	noise              *rand.ChaCha8
	messages, expiring int
	expiry             time.Time
}

func startCatchUpBench(t *testing.T, way string, full int) *catchUpBench {
	config := "catch_up: {log_entries: %d}\n"
	if way == "stream" { // the short hold keeps the round after an install out of the next baseline
		config = "catch_up: {log_entries: %d, min_state_bytes: 1099511627776}\nanti_entropy: {snapshot_hold: 1s}\n"
	}
	b := &catchUpBench{Fleet: rig.StartConfigured(t, full, fmt.Sprintf(config, benchLogEntries)),
		noise: rand.NewChaCha8([32]byte{}), messages: *catchUpFlag << 10}
	b.c = b.Client(client.Options{})
	b.CreateQueue(b.c, "big", nil)
	b.CreateGroup(b.c, &tierqv1.CreateGroupRequest{Queue: "big", Name: "unread"})
	return b
}

func (b *catchUpBench) fillWithTTLs() {
	b.expiry = time.Now().Add(3*baselineTime + time.Duration(*catchUpFlag)*70*time.Millisecond)
	random := rand.New(b.noise)
	b.publish(b.messages, func() time.Duration {
		if random.IntN(100) > 0 {
			return time.Hour + time.Duration(random.Int64N(int64(time.Hour)))
		}
		b.expiring++
		return time.Until(b.expiry)
	})
}

// publish writes enough entries for two cuts of the log.
func (b *catchUpBench) publish(messages int, ttl func() time.Duration) {
	size := max(1, messages/(2*benchLogEntries))
	for ; messages > 0; messages -= size {
		batch := make([]client.Message, min(size, messages))
		for i := range batch {
			batch[i] = client.Message{Body: make([]byte, 1024), TTL: ttl()}
			_, _ = b.noise.Read(batch[i].Body)
		}
		_, err := b.c.Publish(b.T.Context(), "big", batch...)
		require.NoError(b.T, err)
	}
}

func noTTL() time.Duration { return 0 }

func (b *catchUpBench) awaitStored(atMost uint64) {
	rig.Eventually(b.T, 20*time.Minute, "old messages are gone", func() error {
		if n := b.Stored("big"); n > atMost {
			return fmt.Errorf("%d messages are stored, %d too many", n, n-atMost)
		}
		return nil
	})
}

// expire replaces one message in a hundred, all over the queue.
func (b *catchUpBench) expire() {
	require.Positive(b.T, time.Until(b.expiry), "the machine is too busy: messages expired before the host left")
	b.awaitStored(b.Stored("big") - uint64(b.expiring))
	b.publish(b.expiring, noTTL)
}

// turnOver replaces the oldest messages.
func (b *catchUpBench) turnOver(messages int) {
	q, err := b.Describe("big")
	require.NoError(b.T, err)
	kept := uint64(b.messages - messages)
	_, err = b.c.PurgeQueue(b.T.Context(), &tierqv1.PurgeQueueRequest{Queue: "big", ToAddress: q.LastAddress - kept})
	require.NoError(b.T, err)
	b.awaitStored(kept)
	b.publish(messages, noTTL)
}

// underLoad runs steps beside steady publishes, and returns the time and the P99 from the start to each step's end.
func (b *catchUpBench) underLoad(steps ...func()) (took, p99 []time.Duration) {
	var mu sync.Mutex
	type sample struct{ due, latency time.Duration }
	var samples []sample
	began := time.Now()
	stop := publishAtRate(b.T, b.c, b.noise, func(d time.Duration) {
		mu.Lock()
		defer mu.Unlock()
		samples = append(samples, sample{time.Since(began) - d, d})
	})
	for _, step := range steps {
		step()
		took = append(took, time.Since(began))
	}
	stop()
	for _, end := range took {
		var all []time.Duration
		for _, s := range samples {
			if s.due <= end {
				all = append(all, s.latency)
			}
		}
		slices.Sort(all)
		p99 = append(p99, all[len(all)*99/100])
	}
	return took, p99
}

func (b *catchUpBench) baseline() time.Duration {
	b.AwaitCalm()
	_, p99 := b.underLoad(func() { <-time.After(baselineTime) })
	return p99[0]
}

func (b *catchUpBench) absence(meanwhile func()) string {
	before, member := b.baseline(), b.Other(b.LeaderHost("big"))
	member.Stop()
	meanwhile()
	<-time.After(baselineTime / 3) // for the compactions of what was written
	return b.measure(member, before, func() {
		member.Start()
		b.AwaitServing()
		for member.Series(`tierq_catchup_replicas{phase="proving"}`) == 0 && !member.IsLevel("big") {
			<-time.After(200 * time.Millisecond)
		}
	})
}

// heal changes one byte of a follower's state, and measures from the verdict on.
func (b *catchUpBench) heal() string {
	before, member := b.baseline(), b.Other(b.LeaderHost("big"))
	was, err := b.Describe("big")
	require.NoError(b.T, err)
	member.Stop()
	damage.Message(b.T, member, was.Partitions[0].Shard)
	member.Restart()
	b.AwaitTwoCopies("big")
	switches, removals := len(member.Events("catch-up-switched")), len(member.Events("replica-data-removed"))
	_, err = b.c.CheckShard(b.T.Context(), "big", 0, nil)
	require.NoError(b.T, err)
	cells := b.measure(member, before, func() { member.AwaitEventCount("catch-up-switched", switches) })
	require.Len(b.T, member.Events("replica-data-removed"), removals, "a heal changes no membership")
	return cells
}

func (b *catchUpBench) measure(member *rig.Host, before time.Duration, reachLevel func()) string {
	const streamed, sent = "tierq_catchup_streamed_bytes_total", "tierq_catchup_sent_bytes_total"
	leader := b.LeaderHost("big")
	hadStreamed, hadSent := leader.Series(streamed), leader.Series(sent)
	took, p99 := b.underLoad(reachLevel, func() {
		for member.Series("tierq_catchup_replicas") > 0 {
			<-time.After(500 * time.Millisecond)
		}
	})
	share := func(bytes float64) string {
		bytes += leader.Series(streamed) - hadStreamed
		return fmt.Sprintf("%.1f MiB (%.1f %%)", bytes/(1<<20), 100*bytes/float64(b.messages<<10))
	}
	stopped := "-"
	if switches := member.Events("catch-up-switched"); len(switches) > 0 {
		stopped = fmt.Sprintf("%.2f s", switches[len(switches)-1]["stopped"])
	}
	require.Empty(b.T, member.Events("catch-up-given-up"))
	cells := fmt.Sprintf("%s\t%s\t%.1f s\t%.1f s\t%v\t%.1f ms\tx %.1f\tx %.1f",
		share(member.Series("tierq_catchup_received_bytes_total")), share(leader.Series(sent)-hadSent),
		took[0].Seconds(), took[1].Seconds(), stopped, before.Seconds()*1000,
		p99[0].Seconds()/before.Seconds(), p99[1].Seconds()/before.Seconds())
	b.T.Log(cells)
	return cells
}
