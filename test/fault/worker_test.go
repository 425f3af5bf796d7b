//go:build linux && integration

package fault

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
	"github.com/tierq/tierq/test/internal/rig"
)

// keyWatch follows the handlers of a queue whose keys count 1, 2, 3 and so on.
type keyWatch struct {
	mu       sync.Mutex
	running  map[string]bool
	finished map[string]int // the last number of each key
	total    int
	repeats  int
	faults   []string
	// With key batches a key may go back by several messages, and goes on in order from there.
	batches bool
	last    map[string]int // the number of each key's latest success
}

// begin notes a handler's start. Only the key's next message may start, or its last message again.
func (w *keyWatch) begin(key string, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if last := w.last[key]; w.running[key] || n > last+1 || n < last && !w.batches {
		w.faults = append(w.faults,
			fmt.Sprintf("%s: %d starts after %d; another runs: %t", key, n, last, w.running[key]))
	}
	w.running[key] = true
}

func (w *keyWatch) end(key string, n int, ok bool) (total int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running[key] = false
	if ok {
		w.last[key] = n
	}
	switch {
	case ok && n <= w.finished[key]:
		w.repeats++
	case ok:
		w.finished[key] = n
		w.total++
	}
	return w.total
}

func TestFaultKeyOrderOverAKillOfTheHome(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.NewFleet(t, 2, 1)
	keyOrderOverAFaultOfTheHome(f, false, f.Host(1).Kill, f.Host(1).Start)
}

func TestFaultKeyBatchesOverAKillOfTheHome(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.NewFleet(t, 2, 1)
	keyOrderOverAFaultOfTheHome(f, true, f.Host(1).Kill, f.Host(1).Start)
}

// Unlike a dead home, this one goes on delivering for a while, and leaves the acks without an answer.
func TestFaultKeyBatchesOverAHungDiskOfTheHome(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.LayFleet(t, 2, 1)
	disk := f.Host(1).MountDisk()
	f.StartAll()
	keyOrderOverAFaultOfTheHome(f, true, disk.Hang, disk.Thaw)
}

// keyOrderOverAFaultOfTheHome has host 1 as leader and home. Its fault lasts until all messages are handled.
func keyOrderOverAFaultOfTheHome(f *rig.Fleet, batches bool, begin, end func()) {
	const group, keys, each = rig.SQSGroup, 50, 200
	t := f.T
	random, c := rig.NewRand(t), f.Client(client.Options{})
	require.NoError(t, c.EnsureQueue(t.Context(), "steps", client.QueueSpec{KeyOrder: true}))
	require.NoError(t, c.EnsureGroup(t.Context(), "steps", group, client.GroupSpec{
		KeyBatches: true, UnlimitedAttempts: true, Delays: []time.Duration{time.Millisecond},
	}))
	var messages []client.Message
	fails := map[string]bool{}
	for i := range keys * each {
		m := client.Message{Key: fmt.Append(nil, "key-", i/each), Body: fmt.Append(nil, i%each+1)}
		messages, fails[string(m.Key)+"/"+string(m.Body)] = append(messages, m), random.IntN(20) == 0
	}
	_, err := c.Publish(t.Context(), "steps", messages...)
	require.NoError(t, err)
	f.MoveLeaderAndHome(c, "steps", f.Host(1), f.Host(1))

	w := &keyWatch{running: map[string]bool{}, finished: map[string]int{}, last: map[string]int{}, batches: batches}
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
	defer stop()
	third, passThird := context.WithCancel(ctx)
	defer passThird()
	handle := func(_ context.Context, d *client.Delivery) error {
		n, _ := strconv.Atoi(string(d.Body))
		w.begin(string(d.Key), n)
		<-time.After(time.Millisecond) // the work
		failed := d.Attempt == 1 && fails[string(d.Key)+"/"+string(d.Body)]
		if w.end(string(d.Key), n, !failed) >= keys*each/3 {
			passThird()
		}
		if failed {
			return errors.New("not now")
		}
		return nil
	}
	done, began := make(chan error, 1), time.Now()
	options := client.ConsumeOptions{Concurrency: 16, KeyBatches: batches}
	go func() { done <- c.Consume(ctx, "steps", group, handle, options) }()
	<-third.Done()
	begin()
	rig.Eventually(t, 4*time.Minute, "all messages are handled", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.total < keys*each && len(w.faults) == 0 {
			return fmt.Errorf("%d are", w.total)
		}
		return nil
	})
	took := time.Since(began)
	end()
	f.AwaitFinished("steps", group, 2*rig.ReadyWithin) // The restarted host applies the whole run again.
	stop()
	require.NoError(t, <-done)
	require.Empty(t, w.faults)
	require.Len(t, w.finished, keys)
	require.Equal(t, w.finished, w.last, "each key has ended with its last message")
	t.Logf("%d messages in order in %s; %d ran again after the fault", w.total, took, w.repeats)
}

const (
	// workerEnv makes the test binary a worker of the fleet at these addresses.
	workerEnv = "TIERQ_TEST_WORKER"

	export jobs.Kind[int] = "export"
)

// The jobs of the worker last until their contexts end. With an argument, they succeed at once.
func init() {
	addrs := os.Getenv(workerEnv)
	if addrs == "" {
		return
	}
	err := jobs.Worker{
		Queue: "exports", Group: "g",
		Consume: client.ConsumeOptions{Concurrency: 4, DrainTimeout: 20 * time.Millisecond},
		Routes: []jobs.Route{export.Handle(func(ctx context.Context, j jobs.Job[int]) error {
			fmt.Println("attempt", j.Attempt)
			if len(os.Args) > 1 {
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		})},
	}.RunUntilSignal(client.Options{Addrs: strings.Split(addrs, ",")})
	if err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// startWorker starts a worker's process, and waits until so many jobs have begun. stop sends SIGTERM and waits.
func startWorker(t *testing.T, f *rig.Fleet, begun int, args ...string) (stop func()) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
	cmd.Env = append(os.Environ(), workerEnv+"="+strings.Join(f.Addrs(), ","))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	lines := bufio.NewScanner(out)
	for range begun {
		require.True(t, lines.Scan(), "the worker got no job")
		require.Equal(t, "attempt 1", lines.Text())
	}
	return func() {
		defer cancel()
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		assert.NoError(t, cmd.Wait())
		assert.Empty(t, stderr.String())
	}
}

func TestFaultDeploysMakeNoDeadLetter(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	const deploys, exports = 20, 12
	f := rig.NewFleet(t, 2, 1)
	c := f.Client(client.Options{})
	require.NoError(t, c.EnsureQueue(t.Context(), "exports", client.QueueSpec{}))
	// Leases are recorded at once, as those of long jobs are.
	require.NoError(t, c.EnsureGroup(t.Context(), "exports", "g", client.GroupSpec{
		MaxAttempts: 1, RecordAfter: time.Millisecond,
	}))
	for i := range exports {
		_, err := export.Enqueue(t.Context(), jobs.Queue{Client: c, Name: "exports"}, i)
		require.NoError(t, err)
	}
	stopOld := startWorker(t, f, 4)
	for range deploys {
		stopNew := startWorker(t, f, 4)
		stopOld()
		stopOld = stopNew
	}
	stopOld()
	stop := startWorker(t, f, exports, "finish")
	f.AwaitFinished("exports", "g", rig.CallTime)
	stop()
	dead, _, err := c.ListDeadLetters(t.Context(), "exports", "g", 0, 0)
	require.NoError(t, err)
	require.Empty(t, dead)
}
