package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

type benchFlags struct {
	dir       string
	duration  time.Duration
	sizes     []int
	inFlight  []int
	queues    int
	replicas  uint32
	witnesses uint32
	unordered bool
	progress  bool
}

func benchCommand(a *cli.App) *cobra.Command {
	f := benchFlags{sizes: []int{256, 1024}, inFlight: []int{1, 1024}, queues: 1}
	c := &cobra.Command{
		Use:   "bench",
		Short: "measure publish throughput and latency",
		Long: "Measure the throughput and latency of confirmed publishes to a temporary queue. The command compares\n" +
			"them with two baselines. The first is the time of one fdatasync of 4 KiB in --dir, so choose a\n" +
			"directory on a host's disk. The second is a loop on the leader that only proposes Raft entries.\n\n" +
			"X_SYNC is the median latency divided by the fdatasync time. OF_PROPOSE is the publish rate divided\n" +
			"by the loop's rate. With --queues, the messages go to several queues in turn, but the loop uses only\n" +
			"one queue. The command deletes its temporary queues at the end.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(); err != nil {
				return err
			}
			return runBench(cmd.Context(), a, f)
		},
	}
	fs := c.Flags()
	fs.StringVar(&f.dir, "dir", ".", "directory on the disk to measure")
	fs.DurationVar(&f.duration, "duration", 5*time.Second, "how long each run takes")
	fs.IntSliceVar(&f.sizes, "size", f.sizes, "body sizes in bytes")
	fs.IntSliceVar(&f.inFlight, "in-flight", f.inFlight, "numbers of concurrent publishes to measure")
	fs.IntVar(&f.queues, "queues", f.queues, "number of temporary queues")
	fs.Uint32Var(&f.replicas, "replicas", 0, "full replicas of each temporary queue (default: chosen to fit the fleet)")
	fs.Uint32Var(&f.witnesses, "witnesses", 0, "witnesses of each temporary queue")
	fs.BoolVar(&f.unordered, "unordered", false, "send several requests at once; messages may be stored out of order")
	fs.BoolVar(&f.progress, "progress", false, "show progress even if stderr is not a terminal")
	return c
}

func (f *benchFlags) check() error {
	if f.duration <= 0 || f.duration > 10*time.Minute {
		return cli.Usagef("--duration %s: must be above 0 and at most 10m", f.duration)
	}
	for _, n := range f.sizes {
		if n < 0 || n > 1<<20 {
			return cli.Usagef("--size %d: must be 0 to %d", n, 1<<20)
		}
	}
	for _, n := range f.inFlight {
		if n < 1 || n > 8192 {
			return cli.Usagef("--in-flight %d: must be 1 to 8192", n)
		}
	}
	if f.queues < 1 || f.queues > 1000 {
		return cli.Usagef("--queues %d: must be 1 to 1000", f.queues)
	}
	if len(f.sizes) == 0 || len(f.inFlight) == 0 {
		return cli.Usagef("--size and --in-flight need a value each")
	}
	return nil
}

// bench holds the state of one run of `tierq bench`.
type bench struct {
	a      *cli.App
	f      benchFlags
	queues []string
	// sync is the median time of one fdatasync.
	sync time.Duration

	// The progress line reads these fields from its own goroutine. b.done is the measuring time that has passed and
	// b.total the planned time, both in milliseconds.
	done, total atomic.Int64
	what        atomic.Value
}

func runBench(ctx context.Context, a *cli.App, f benchFlags) error {
	b := &bench{a: a, f: f}
	b.total.Store(int64(len(f.sizes)*len(f.inFlight)) * 2 * f.duration.Milliseconds())
	b.what.Store("fdatasync")
	t := cli.NewTable("BYTES", "IN_FLIGHT", "QUEUES", "PER_SECOND", "P50_US", "P99_US", "FDATASYNC_P50_US", "X_SYNC",
		"PROPOSE_PER_SECOND", "PROPOSE_P50_US", "OF_PROPOSE", "MESSAGES")
	err := a.WithFailFastClient(ctx, func(ctx context.Context, c *client.Client) error {
		defer b.cleanUp(ctx, c)
		for range f.queues {
			name := fmt.Sprintf("bench-%08x", rand.Uint32())
			_, err := c.CreateQueue(ctx,
				&tierqv1.CreateQueueRequest{Name: name, Replicas: f.replicas, Witnesses: f.witnesses})
			if err == nil || cli.IsCancelled(ctx) {
				// A cancelled call may still have created the queue, so the cleanup must include it.
				b.queues = append(b.queues, name)
			}
			if err != nil {
				return err
			}
		}
		stop := cli.StartProgress(a.Screen, f.progress, b.line)
		defer stop()
		return b.runAll(ctx, c, t)
	})
	if err != nil && (len(t.Rows) == 0 || !cli.IsCancelled(ctx)) {
		return cli.OnCancel(err, "no run had finished")
	}
	runs := len(f.sizes) * len(f.inFlight)
	return errors.Join(a.Print(t), cli.OnCancel(err, "%d of %d runs had finished", len(t.Rows), runs))
}

func (b *bench) cleanUp(ctx context.Context, c *client.Client) {
	ctx = context.WithoutCancel(ctx)
	for _, q := range b.queues {
		within, cancel := context.WithTimeout(ctx, b.a.TimeoutOr(10*time.Second))
		err := c.DeleteQueue(within, q)
		cancel()
		if err != nil && !code.Is(err, code.UnknownQueue) {
			b.a.Note(fmt.Sprintf("the temporary queue was not deleted: delete it with `tierq queue delete %s`: "+
				"%v", q, err))
		}
	}
}

func (b *bench) line() (int64, int64, string) {
	return b.done.Load(), b.total.Load(), b.what.Load().(string)
}

func (b *bench) runAll(ctx context.Context, c *client.Client, t *cli.Table) error {
	var err error
	if b.sync, err = measureSync(b.f.dir, min(b.f.duration, 2*time.Second)); err != nil {
		return err
	}
	for _, size := range b.f.sizes {
		for _, n := range b.f.inFlight {
			b.what.Store(fmt.Sprintf("%d bytes, %d in flight", size, n))
			r, err := b.publish(ctx, size, n)
			if err != nil {
				return err
			}
			b.done.Add(b.f.duration.Milliseconds())
			p, err := b.propose(ctx, c, size, n)
			if err != nil {
				return err
			}
			b.done.Add(b.f.duration.Milliseconds())
			rate, loop := perSecond(int64(r.n), r.took), perSecond(int64(p.Messages), time.Duration(p.ElapsedUs)*time.Microsecond)
			t.AddRow(size, n, b.f.queues, cli.TwoDecimals(rate), r.p50.Microseconds(), r.p99.Microseconds(),
				b.sync.Microseconds(), cli.TwoDecimals(ratio(float64(r.p50), float64(b.sync))),
				cli.TwoDecimals(loop), p.P50Us, cli.TwoDecimals(ratio(rate, loop)), r.n)
		}
	}
	return nil
}

func perSecond(n int64, d time.Duration) float64 { return ratio(float64(n), d.Seconds()) }

func ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

// proposeBatch is the maximum number of messages in one Raft command of the BenchPropose call. That call makes the
// leader propose Raft entries in a loop, as a baseline to compare the publish rate with.
const proposeBatch = 128

// A host enforces these limits on the BenchPropose call, in which the leader proposes Raft entries in a loop to measure
// Raft alone. They bound the size of a command with several messages, and the duration of the loop.
const (
	maxProposeBytes    = 1 << 20
	maxProposeDuration = 30 * time.Second
)

// propose has the leader propose Raft entries in a loop, without the rest of the publish path. The loop's rate is a
// baseline to compare the publish rate with.
func (b *bench) propose(ctx context.Context, c *client.Client, size, inFlight int) (*tierqv1.BenchProposeResponse, error) {
	return c.BenchPropose(ctx, proposeRequest(b.queues[0], size, inFlight, b.f.duration))
}

// proposeRequest returns the request that makes the leader propose Raft entries in a loop, which keeps inFlight
// messages in flight. The loop keeps fewer in flight if the messages are so large that a full batch would exceed
// maxProposeBytes.
func proposeRequest(queue string, size, inFlight int, duration time.Duration) *tierqv1.BenchProposeRequest {
	return &tierqv1.BenchProposeRequest{
		Queue:        queue,
		MessageBytes: uint32(size),
		Batch:        uint32(min(inFlight, proposeBatch, maxProposeBytes/max(size, 1))),
		InFlight:     uint32(max(1, inFlight/proposeBatch)),
		DurationMs:   uint32(min(duration, maxProposeDuration).Milliseconds()),
	}
}

type benchRun struct {
	n        int
	took     time.Duration
	p50, p99 time.Duration
}

// publish measures publishes of size bytes for the configured duration. It keeps inFlight messages in flight by
// limiting the client's buffer to that number, because publishing blocks while the buffer is full.
func (b *bench) publish(ctx context.Context, size, inFlight int) (benchRun, error) {
	o, err := b.a.ClientOptions()
	if err != nil {
		return benchRun{}, err
	}
	o.Unordered, o.MaxBufferedMessages, o.PublishTimeout = b.f.unordered, inFlight, b.a.TimeoutOr(10*time.Second)
	body := make([]byte, size)
	for i := range body {
		body[i] = byte(rand.Uint32())
	}
	var r benchRun
	err = cli.WithNewClient(ctx, o, func(ctx context.Context, c *client.Client) error {
		for _, q := range b.queues {
			// This unmeasured publish also lets the client find the queue's leader.
			if _, err := c.Publish(ctx, q, client.Message{Body: body}); err != nil {
				return err
			}
		}
		r, err = drive(ctx, c, b.queues, body, inFlight, b.f.duration)
		return err
	})
	return r, err
}

// drive publishes to the queues in round-robin order for the duration d, waits for all responses, and returns the count
// and the latencies.
func drive(ctx context.Context, c *client.Client, queues []string, body []byte, inFlight int, d time.Duration) (benchRun, error) {
	futures := make(chan *client.Future, inFlight)
	var took []time.Duration
	var failed error
	stop := make(chan struct{})
	counted := make(chan struct{})
	go func() {
		defer close(counted)
		for f := range futures {
			p, err := f.Wait(ctx)
			if err != nil && failed == nil {
				failed = err
				close(stop)
			}
			took = append(took, p.Elapsed)
		}
	}()
	began := time.Now()
	for i := 0; time.Since(began) < d && ctx.Err() == nil && !closed(stop); i++ {
		futures <- c.PublishAsync(ctx, queues[i%len(queues)], client.Message{Body: body})
	}
	close(futures)
	<-counted
	elapsed := time.Since(began)
	switch {
	case ctx.Err() != nil:
		return benchRun{}, errors.New("stopped")
	case failed != nil:
		return benchRun{}, failed
	}
	slices.Sort(took)
	return benchRun{n: len(took), took: elapsed, p50: quantile(took, 50), p99: quantile(took, 99)}, nil
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// quantile returns the given percentile of sorted durations, or 0 if there are none.
func quantile(sorted []time.Duration, percent int) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[min(len(sorted)-1, len(sorted)*percent/100)]
}

// measureSync repeatedly appends 4 KiB to a temporary file in dir and syncs it, for at most the duration d. It returns
// the median time of a sync.
func measureSync(dir string, d time.Duration) (time.Duration, error) {
	f, err := os.CreateTemp(dir, ".tierq-bench-*")
	if err != nil {
		return 0, code.New(code.InvalidArgument, "--dir %s cannot be written: name a directory on the disk to measure", dir)
	}
	defer func() {
		_ = f.Close()
		_ = os.Remove(f.Name())
	}()
	const maxSyncs = 2000
	block := make([]byte, 4096)
	var took []time.Duration
	for began := time.Now(); time.Since(began) < d && len(took) < maxSyncs; {
		if _, err := f.Write(block); err != nil {
			return 0, fmt.Errorf("measure %s: %w", dir, err)
		}
		t := time.Now()
		if err := syncData(f); err != nil {
			return 0, fmt.Errorf("measure %s: %w", dir, err)
		}
		took = append(took, time.Since(t))
	}
	slices.Sort(took)
	return quantile(took, 50), nil
}
