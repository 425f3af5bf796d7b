//go:build linux

package measure

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var memoryFlag = flag.String("memory", "", "run the measurement TestMemory with hosts of these MiB; 0 is no limit")

// loadTime is how long a load without an end of its own lasts.
const loadTime = 15 * time.Second

// memoryLoads each get a new fleet. A load ends by delivering every confirmed message, and may return a remark.
var memoryLoads = []struct {
	name string
	run  func(*smallFleet) string
}{
	{"flood", func(f *smallFleet) string {
		f.create("flood", 4)
		stored, _ := f.flood(200)
		f.drain(6, "flood")
		return fmt.Sprintf("%.0f MiB/s", stored)
	}},
	{"overload", func(f *smallFleet) string {
		// Each flood gets a new fleet. In one fleet the later flood reads more, whichever it is.
		var fewRate, fewRead float64
		f.T.Run("four producers", func(t *testing.T) {
			few := startSmallFleet(t, int(f.limit>>20), f.Hosts[0].Program)
			defer few.judge()
			few.create("flood", 4)
			fewRate, fewRead = few.flood(4)
			few.drain(6, "flood")
		})
		f.create("flood", 4)
		manyRate, manyRead := f.flood(100)
		f.drain(6, "flood")
		return fmt.Sprintf("100 producers beside 4: %.2f x the rate of %.0f MiB/s, %.2f x the %.2f bytes read",
			manyRate/fewRate, fewRate, manyRead/fewRead, fewRead)
	}},
	{"largest", func(f *smallFleet) string {
		spec := client.QueueSpec{Partitions: 4, MaxBodyBytes: 15 << 20}
		require.NoError(f.T, f.admin.EnsureQueue(f.T.Context(), "largest", spec))
		f.create("largest", 4)
		stop := f.producers(8, int(spec.MaxBodyBytes), "largest")
		<-time.After(loadTime)
		stop()
		f.drain(6, "largest")
		return fmt.Sprintf("%d bodies of 15 MiB", f.ledger.storedBytes.Load()/int64(spec.MaxBodyBytes))
	}},
	{"backlog", func(f *smallFleet) string {
		f.create("backlog", 4)
		f.fill(1000, 64<<10, "backlog")
		f.fill(1000, 1<<20, "backlog")
		began := time.Now()
		f.drain(100, "backlog")
		return fmt.Sprintf("drained in %.0f s", time.Since(began).Seconds())
	}},
	{"slow", func(f *smallFleet) string {
		f.fillForSlowClients()
		stop := f.slowClients(30, "small", "large")
		<-time.After(2 * loadTime)
		stop()
		f.drain(12, "small", "large")
		return ""
	}},
	{"catch-up", func(f *smallFleet) string {
		queues, away := f.outrun(1000)
		began := time.Now()
		away.Start()
		f.awaitLevel(away, queues)
		took := time.Since(began)
		f.drain(12, queues...)
		return fmt.Sprintf("level after %.1f s", took.Seconds())
	}},
	{"restart", func(f *smallFleet) string {
		queues, away := f.outrun(1000)
		f.Other(away).Kill()
		f.Other(away).Start()
		f.drain(12, queues...)
		return ""
	}},
	{"backup", func(f *smallFleet) string {
		f.create("backlog", 16)
		f.fill(500, 64<<10, "backlog")
		f.fill(500, 1<<20, "backlog")
		f.backUp()
		f.drain(6, "backlog")
		return ""
	}},
	{"partitions", func(f *smallFleet) string {
		var queues []string
		for i := range 16 {
			queues = append(queues, fmt.Sprint("wide", i))
			f.create(queues[i], 64)
		}
		f.fill(100, 4<<10, queues[:8]...)
		f.fill(100, 4<<10, queues[8:]...)
		f.drain(48, queues...)
		return "1,024 partitions"
	}},
	{"together", func(f *smallFleet) string {
		f.create("flood", 4)
		f.create("backlog", 4)
		f.fill(2000, 64<<10, "backlog")
		f.fillForSlowClients()
		queues, away := f.outrun(1000)
		stops := []func(){
			f.producers(200, 1<<20, "flood"), f.workers(100, "backlog"), f.slowClients(30, "small", "large"),
		}
		defer func() {
			for _, stop := range stops {
				stop()
			}
		}()
		f.Other(away).Kill()
		f.Other(away).Start()
		away.Start()
		f.AwaitServing()
		f.backUp()
		stops[0]()
		stops[2]()
		f.awaitLevel(away, queues)
		f.drain(21, append(queues, "flood", "small", "large")...)
		return ""
	}},
}

// TestMemory fails if a host's resident memory passes its limit, a confirmed message is lost, the quiet queue is
// refused while the brake is off, or a load alone costs a quorum. With -release it also runs that program,
// without a limit.
func TestMemory(t *testing.T) {
	rig.NeedsProcesses(t)
	if *memoryFlag == "" {
		t.Skip("takes minutes: ask for it with -memory")
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintln(table, "LIMIT\tLOAD\tPEAK MiB 1\t2\tWITNESS\tBRAKES\tQUIET P99\tREFUSALS\t")
	runLoads := func(name string, limitMiB int, program string) {
		t.Run(name, func(t *testing.T) {
			for _, load := range memoryLoads {
				t.Run(load.name, func(t *testing.T) {
					f, remark := startSmallFleet(t, limitMiB, program), "failed"
					defer func() { fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", name, load.name, f.judge(), remark) }()
					remark = load.run(f)
				})
			}
		})
	}
	for size := range strings.SplitSeq(*memoryFlag, ",") {
		limit, err := strconv.Atoi(size)
		require.NoError(t, err, "-memory")
		runLoads(size, limit, "")
	}
	if rig.Flags.Release != "" {
		runLoads("release", 0, rig.Flags.Release)
	}
}

// flood returns the MiB that producers store in a second, and the bytes that the hosts read for each stored byte.
func (f *smallFleet) flood(producers int) (rate, read float64) {
	counters := func() (stored, read int64) {
		for _, h := range f.Hosts {
			read += procNumber(h, "io", "rchar")
		}
		return f.ledger.storedBytes.Load(), read
	}
	storedBefore, readBefore := counters()
	defer f.producers(producers, 1<<20, "flood")()
	<-time.After(loadTime)
	stored, readAfter := counters()
	stored -= storedBefore
	return float64(stored>>20) / loadTime.Seconds(), float64(readAfter-readBefore) / float64(stored)
}

func (f *smallFleet) fillForSlowClients() {
	f.create("small", 1)
	f.create("large", 1)
	f.fill(200, 64<<10, "small")
	f.fill(200, 1<<20, "large")
}

// outrun kills a host, and stores so many MiB in 256 partitions without it.
func (f *smallFleet) outrun(mebibytes int) (queues []string, away *rig.Host) {
	for i := range 4 {
		queues = append(queues, fmt.Sprint("wide", i))
		f.create(queues[i], 64)
	}
	f.fill(16, 4<<10, queues...)
	f.disturb()
	away = f.Full()[1]
	away.Kill()
	f.fill(mebibytes/2, 64<<10, queues...)
	f.fill(mebibytes/2, 1<<20, queues...)
	return queues, away
}

// awaitLevel waits until a host is ready, and has all messages of the queues that the other host has.
func (f *smallFleet) awaitLevel(h *rig.Host, queues []string) {
	messages := func(h *rig.Host) (sum uint64) {
		for _, queue := range queues {
			if stats, err := h.Stats(queue); err == nil {
				for _, p := range stats.Partitions {
					sum += p.Last
				}
			}
		}
		return sum
	}
	rig.Eventually(f.T, 3*time.Minute, "the host catches up", rig.Sparingly(func() error {
		if err := h.Ready(); err != nil {
			return err
		}
		if has, want := messages(h), messages(f.Other(h)); has < want {
			return fmt.Errorf("%d of %d messages", has, want)
		}
		return nil
	}))
}

// backUp saves gigabytes beside the other loads, which takes longer than Fleet.Command allows.
func (f *smallFleet) backUp() {
	dir := filepath.Join(f.Dir, "backups")
	r := rig.CLI(f.T, 11*time.Minute, nil, "backup", "run", dir, "--addr", f.Hosts[0].API, "--timeout", "10m")
	require.Zero(f.T, r.Exit, r.Stderr)
}
