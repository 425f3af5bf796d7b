package message

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/cmd/tierq/internal/work"
	"github.com/tierq/tierq/internal/systemd"
	"github.com/tierq/tierq/queue/client/metrics"
)

type workFlags struct {
	runner   work.Runner
	command  work.Command
	endpoint work.EndpointOptions
	metrics  string
}

func workCommand(a *cli.App) *cobra.Command {
	var f workFlags
	c := &cobra.Command{
		Use:   "work QUEUE [GROUP] (--url URL | -- COMMAND...)",
		Short: "run a command, or post to a URL, for each message",
		Long: "Run a command for each message (job) of a consumer group, or post each job to a URL. The job's\n" +
			"lease is extended while the job runs.\n\n" +
			"A command reads the body from stdin. Exit status 0 acks the job, 75 retries it later without using\n" +
			"an attempt, and 65 makes it a dead letter. Any other status is a failed attempt.\n\n" +
			"A URL gets the body in a POST. Status 2xx acks the job, 429 with Retry-After retries it later\n" +
			"without using an attempt, and 4xx with the header Tierq-Reject makes it a dead letter. While the\n" +
			"application refuses connections or responds with 503, jobs wait in the queue. Any other response is\n" +
			"a failed attempt.\n\n" +
			"Until a job has succeeded, answers that point to a wrong set-up use no attempt either: exit status\n" +
			"126 or 127, a redirect, or status 401, 403, 404 or 405.\n\n" +
			"After Ctrl-C or SIGTERM, running jobs get --drain to finish. The rest use no attempt.",
		RunE: func(cmd *cobra.Command, args []string) error {
			f.runner.Queue = args[0]
			_, f.command.Args = cmdline.SplitCommand(cmd, cmd.Flags().Args())
			if err := cmp.Or(cli.CheckQueueAndGroup(args[0], f.runner.Group), f.checkBounds(),
				f.checkMode(cmd)); err != nil {
				return err
			}
			return runWorker(cmd.Context(), a, f)
		},
	}
	fs := c.Flags()
	fs.StringVar(&f.runner.Group, "group", "", "consumer group (default: the queue's default group)")
	fs.IntVar(&f.runner.Concurrency, "concurrency", 1, "how many jobs run at once, at most 1000")
	fs.DurationVar(&f.runner.JobTimeout, "job-timeout", 15*time.Minute, "time limit of one attempt, at most 12h")
	fs.DurationVar(&f.runner.Drain, "drain", 25*time.Second, "how long running jobs may continue after a stop signal")
	fs.DurationVar(&f.command.HoldFor, "hold-for", 10*time.Second, "how long a job waits after exit status 75")
	fs.StringVar(&f.endpoint.URL, "url", "", "post each job to this URL")
	fs.StringVar(&f.endpoint.ReadyURL, "ready-url", "", "start or resume only when a GET of this URL returns 2xx")
	fs.StringVar(&f.endpoint.ContentType, "content-type", "application/json", "Content-Type of the requests")
	fs.StringVar(&f.endpoint.HeaderFile, "header-file", "", `file with request headers, one "Name: value" on each line`)
	fs.StringVar(&f.metrics, "metrics", "", "serve Prometheus metrics at this address, such as 127.0.0.1:2112")
	return c
}

func (f *workFlags) checkBounds() error {
	const longest = 12 * time.Hour // Neither a lease nor a hold can last longer than this.
	switch r := f.runner; {
	case r.Concurrency < 1 || r.Concurrency > work.MaxConcurrency:
		return cli.Usagef("--concurrency %d: must be 1 to %d", r.Concurrency, work.MaxConcurrency)
	case r.JobTimeout < time.Millisecond || r.JobTimeout > longest:
		return cli.Usagef("--job-timeout %s: must be 1ms to 12h", r.JobTimeout)
	case r.Drain < 0 || r.Drain > longest:
		return cli.Usagef("--drain %s: must be 0 to 12h", r.Drain)
	case f.command.HoldFor < time.Second || f.command.HoldFor > longest:
		return cli.Usagef("--hold-for %s: must be 1s to 12h", f.command.HoldFor)
	}
	if _, _, err := net.SplitHostPort(f.metrics); err != nil && f.metrics != "" {
		return cli.Usagef("--metrics %.80q: must be HOST:PORT, such as 127.0.0.1:2112", f.metrics)
	}
	return nil
}

func (f *workFlags) checkMode(c *cobra.Command) error {
	posts := f.endpoint.URL != ""
	if posts == (len(f.command.Args) > 0) {
		return cmdline.WrongArguments(c, "give either --url or a command after --")
	}
	if posts && c.Flags().Changed("hold-for") {
		return cli.Usagef("--hold-for needs a command: with --url, respond with 429 and Retry-After")
	}
	for _, name := range []string{"ready-url", "content-type", "header-file"} {
		if !posts && c.Flags().Changed(name) {
			return cli.Usagef("--%s needs --url: leave the flag out", name)
		}
	}
	return nil
}

func runWorker(ctx context.Context, a *cli.App, f workFlags) (err error) {
	r := f.runner
	r.Log, r.Metrics, r.Consumer = workLog(a), metrics.New(), workerName()
	if r.Target, err = workTarget(a, f); err != nil {
		return err
	}
	if f.metrics != "" {
		stop, err := work.ServeMetrics(f.metrics, r.Metrics)
		if err != nil {
			return fmt.Errorf("--metrics: %w: choose another address", err)
		}
		defer stop()
	}
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	// Unlike a short command, a worker runs long enough that it must discover new hosts, so use the client's default
	// refresh interval.
	o.Slog, o.RefreshEvery = r.Log, 0
	if a.OwnsProcess {
		ctx, r.Abort = watchSignals(ctx)
	}
	return cli.WithNewClient(ctx, o, r.Run)
}

func workTarget(a *cli.App, f workFlags) (work.Target, error) {
	if f.endpoint.URL == "" {
		out := cli.NewLockedWriter(a.Out)
		if file, ok := a.Out.(*os.File); ok {
			out = file
		}
		f.command.Stdout, f.command.Stderr = out, a.Screen
		return &f.command, f.command.Check()
	}
	endpoint, err := work.NewEndpoint(f.endpoint)
	if err != nil {
		return nil, cli.Usagef("%v", err)
	}
	return endpoint, nil
}

func workLog(a *cli.App) *slog.Logger {
	out := systemd.Priorities(a.Err, a.Screen)
	if a.JSON {
		return slog.New(slog.NewJSONHandler(out, nil))
	}
	return slog.New(slog.NewTextHandler(out, nil))
}

// workerName returns the worker's consumer name, made of the host name, the process id and a random suffix. The suffix
// is needed because containers can share a host name and a process id.
func workerName() string {
	host, _ := os.Hostname() // The name is still unique enough without the host name.
	return fmt.Sprintf("%.40s-%d-%.4s", host, os.Getpid(), rand.Text())
}

// watchSignals catches SIGINT, SIGTERM and SIGHUP for the rest of the process, because they would otherwise kill the
// worker and leave its jobs running. The first signal ends the returned context, which starts a graceful stop. A second
// signal closes the returned channel, which aborts the jobs.
func watchSignals(ctx context.Context) (context.Context, <-chan struct{}) {
	signals, second := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup, SIGHUP must stay ignored.
		signal.Notify(signals, syscall.SIGHUP)
	}
	ctx, stop := context.WithCancel(ctx)
	go func() {
		<-signals
		stop()
		// Ignore repeats within one second, because timeout(1) sends its signal twice.
		for first := time.Now(); time.Since(first) < time.Second; {
			<-signals
		}
		close(second)
	}()
	return ctx, second
}
