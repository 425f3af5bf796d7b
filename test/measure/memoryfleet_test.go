//go:build linux

package measure

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

// smallFleet is a 2 + 1 fleet whose hosts have a memory limit. It samples their memory, and uses a quiet queue.
type smallFleet struct {
	*rig.Fleet
	limit  int64 // 0: the hosts are told none
	admin  *client.Client
	ledger *ledger
	stop   func()

	mu        sync.Mutex
	peaks     map[uint64]int64 // of resident memory, by host
	brakes    map[int]int      // times that a host has begun to refuse, by its id
	quiet     []time.Duration  // of the quiet queue's rounds
	refusals  map[string]int   // of the quiet queue's calls and of the load's, by who and why
	disturbed bool             // a host has been down, so other refusals than BACKPRESSURE have a reason
}

// startSmallFleet runs the program under test, or another one.
func startSmallFleet(t *testing.T, limitMiB int, program string) *smallFleet {
	f := &smallFleet{
		Fleet: rig.LayFleet(t, 2, 1), limit: int64(limitMiB) << 20, ledger: newLedger(),
		peaks: map[uint64]int64{}, brakes: map[int]int{}, refusals: map[string]int{},
	}
	for _, h := range f.Hosts {
		if h.Program = program; limitMiB > 0 {
			h.Configure(fmt.Sprintf("memory_bytes: %dMiB\n", limitMiB))
		}
	}
	f.StartAll()
	f.admin = f.Client(client.Options{})
	f.create("quiet", 1)
	f.AwaitTwoCopies("quiet")
	f.stop = beside(func(ctx context.Context, run *sync.WaitGroup) {
		run.Go(func() { every(ctx, 50*time.Millisecond, f.sample) })
		run.Go(func() { every(ctx, time.Second, f.countBrakes) })
		for _, h := range f.Full() {
			run.Go(func() { every(ctx, 100*time.Millisecond, func() { f.useQuietQueue(h) }) })
		}
	})
	t.Cleanup(f.stop)
	return f
}

// beside starts work, and returns a function that ends the work and waits for it.
func beside(start func(context.Context, *sync.WaitGroup)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var run sync.WaitGroup
	start(ctx, &run)
	return func() { cancel(); run.Wait() }
}

func every(ctx context.Context, interval time.Duration, do func()) {
	for ticks := time.Tick(interval); ctx.Err() == nil; {
		do()
		select {
		case <-ticks:
		case <-ctx.Done():
		}
	}
}

func (f *smallFleet) create(queue string, partitions uint32) {
	ctx := f.T.Context()
	require.NoError(f.T, f.admin.EnsureQueue(ctx, queue, client.QueueSpec{Partitions: partitions}))
	spec := client.GroupSpec{Lease: 20 * time.Second, UnlimitedAttempts: true}
	require.NoError(f.T, f.admin.EnsureGroup(ctx, queue, "g", spec))
}

// procNumber reads a number from a file of a host's process, or returns 0 if the process has ended.
func procNumber(h *rig.Host, file, name string) int64 {
	raw, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", h.PID(), file))
	for line := range strings.Lines(string(raw)) {
		if rest, ok := strings.CutPrefix(line, name+":"); ok {
			n, _ := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return n
		}
	}
	return 0
}

// sample reads the kernel's own high-water mark, which misses no peak between two samples.
func (f *smallFleet) sample() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, h := range f.Hosts {
		f.peaks[h.ID] = max(f.peaks[h.ID], procNumber(h, "status", "VmHWM")<<10)
	}
}

func (f *smallFleet) countBrakes() {
	for _, h := range f.Full() {
		raw, _ := os.ReadFile(h.Log)
		f.mu.Lock()
		f.brakes[int(h.ID)] = strings.Count(string(raw), "near its memory limit, and refuses")
		f.mu.Unlock()
	}
}

// useQuietQueue publishes, receives and acks 16 KiB at one host, and repeats no call.
func (f *smallFleet) useQuietQueue(h *rig.Host) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	stubs, began := h.Stubs(), time.Now()
	published, err := stubs.Queue.Publish(ctx, connect.NewRequest(&tierqv1.PublishRequest{
		Queue: "quiet", Messages: []*tierqv1.OutMessage{{Body: noise[:16<<10]}},
	}))
	if err == nil && published.Msg.Results[0].Code != 0 {
		f.T.Errorf("the quiet queue refuses a message: %v", published.Msg)
	}
	var got *connect.Response[tierqv1.ReceiveResponse]
	if err == nil {
		got, err = stubs.Group.Receive(ctx, connect.NewRequest(&tierqv1.ReceiveRequest{
			Queue: "quiet", Group: "g", Forward: true, WaitMs: new(uint32(1000)),
		}))
	}
	if err == nil && len(got.Msg.Messages) > 0 {
		_, err = stubs.Group.Ack(ctx, connect.NewRequest(&tierqv1.AckRequest{
			Queue: "quiet", Group: "g", Forward: true, Receipts: []string{got.Msg.Messages[0].Receipt},
		}))
	}
	if err != nil {
		f.refused("quiet", rig.CodeOf(err), err.Error())
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.quiet = append(f.quiet, time.Since(began))
}

func (f *smallFleet) refused(who string, c code.Code, text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	why := c.String()
	if c == code.Cancelled { // The load has ended.
		return
	}
	if strings.Contains(text, "memory limit") {
		why = "the brake"
	} else if c != code.Backpressure && f.disturbed {
		return
	}
	if f.refusals[who+": "+why]++; f.refusals[who+": "+why] == 1 {
		f.T.Logf("%s: the first such refusal for the %s queue: %s", time.Now().Format(time.StampMilli), who, text)
	}
}

// disturb says that a host is about to be stopped.
func (f *smallFleet) disturb() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disturbed = true
}

// judge ends the sampling, checks the figures, and returns them as the cells of a row.
func (f *smallFleet) judge() string {
	f.stop()
	f.sample()
	f.countBrakes()
	for id, peak := range f.peaks {
		if f.limit > 0 {
			assert.LessOrEqual(f.T, peak>>20, f.limit>>20, "the resident MiB of host %d", id)
		}
	}
	for why, n := range f.refusals {
		expected := strings.HasSuffix(why, "the brake") || why == "loud: "+code.Backpressure.String()
		assert.True(f.T, expected || f.Hosts[0].Program != "", "%d refusals: %s", n, why)
	}
	slices.Sort(f.quiet)
	require.NotEmpty(f.T, f.quiet)
	var refusals []string
	for _, why := range slices.Sorted(maps.Keys(f.refusals)) {
		refusals = append(refusals, fmt.Sprint(why, " ", f.refusals[why]))
	}
	return fmt.Sprintf("%d\t%d\t%d\t%d\t%v\t%s", f.peaks[1]>>20, f.peaks[2]>>20, f.peaks[3]>>20,
		f.brakes[1]+f.brakes[2], f.quiet[len(f.quiet)*99/100].Round(time.Millisecond), strings.Join(refusals, ", "))
}
