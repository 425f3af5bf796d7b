package message

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

type receiveFlags struct {
	group    string
	in       cli.PartitionFlag
	consumer string
	max      int
	wait     time.Duration
	lease    time.Duration
	ack      bool
	follow   bool
	output   string
}

func receiveCommand(a *cli.App) *cobra.Command {
	var f receiveFlags
	c := &cobra.Command{
		Use:   "receive QUEUE [GROUP]",
		Short: "receive messages and print them",
		Long: "Receive up to --max messages for a consumer group, and print them. Each body is printed unchanged,\n" +
			"followed by a line feed. With --json, each message is one JSON object on its own line.\n\n" +
			"With --ack, a message is acked after it is printed. Without --ack, the message is redelivered when\n" +
			"its lease (visibility timeout) expires. With --follow, the command continues until you press Ctrl-C\n" +
			"or --max messages have arrived. If a partition does not answer, as during a failover, the command\n" +
			"waits for it up to --wait, and then warns that it has left the partition out.\n\n" +
			"--ack acks every message that the command has written, even if the next program never reads it:\n" +
			"`--max 100 --ack | head -3` shows 3 messages, but acks up to 100. Use --max 3 instead.\n\n" +
			"To run a program for each message, use `tierq work`, which also extends the leases.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckQueueAndGroup(args[0], f.group); err != nil {
				return err
			}
			if !cmd.Flags().Changed("max") && f.follow {
				f.max = 0
			}
			if err := f.check(); err != nil {
				return err
			}
			if a.JSON {
				f.output = "json"
			}
			return receive(cmd.Context(), a, args[0], f)
		},
	}
	fs := c.Flags()
	fs.StringVar(&f.group, "group", "", "consumer group (default: the queue's default group)")
	f.in.Register(c, cli.AllPartitions)
	fs.StringVar(&f.consumer, "consumer", "", "name of this consumer")
	fs.IntVar(&f.max, "max", 1, "maximum number of messages; with --follow there is no limit unless you give one")
	fs.DurationVar(&f.wait, "wait", 5*time.Second, "how long to wait for a message (long polling), at most 20s")
	fs.DurationVar(&f.lease, "lease", 0,
		"visibility timeout: how long the messages stay hidden from other consumers (default: the group's lease)")
	fs.BoolVar(&f.ack, "ack", false, "ack each message after printing it")
	fs.BoolVar(&f.follow, "follow", false, "keep receiving until stopped")
	fs.StringVar(&f.output, "output", "body", "output format: body or json")
	return c
}

func (f *receiveFlags) check() error {
	switch {
	case f.output != "body" && f.output != "json":
		return cli.Usagef("--output %q: must be body or json", f.output)
	case f.wait < 0 || f.wait > 20*time.Second:
		return cli.Usagef("--wait %s: must be 0 to 20s", f.wait)
	case f.lease < 0 || f.lease > 12*time.Hour:
		return cli.Usagef("--lease %s: must be 0 to 12h", f.lease)
	case f.max < 0 || (f.max == 0 && !f.follow):
		return cli.Usagef("--max %d: must be at least 1", f.max)
	}
	return nil
}

// receiver holds the state and the counters of one run of `tierq receive`.
type receiver struct {
	a     *cli.App
	c     *client.Client
	queue string
	f     receiveFlags
	out   *bufio.Writer

	received, acked, refused, unknown int
}

// maxReceive is the maximum number of messages that one Receive call asks for.
const maxReceive = 256

func receive(ctx context.Context, a *cli.App, queue string, f receiveFlags) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	o.FailFast = !f.follow && a.Timeout == 0
	o.OnWarning = func(_, text string) { a.Note("warning: " + text) }
	if f.follow && !f.ack {
		a.Note("warning: --follow leases messages as fast as they arrive, and extends no lease, so a slow reader " +
			"gets them again: to run a program for each message, see `tierq work --help`")
	}
	r := &receiver{a: a, queue: queue, f: f, out: bufio.NewWriterSize(a.Out, 256<<10)}
	err = cli.WithNewClient(ctx, o, func(ctx context.Context, c *client.Client) error {
		r.c = c
		return r.run(ctx)
	})
	if f.follow || f.ack {
		fmt.Fprintf(a.Err, "received %d, acked %d, refused acks %d, acks of unknown outcome %d\n", r.received, r.acked,
			r.refused, r.unknown)
	}
	return cli.OnCancel(err, "%d messages were received, and %d acked", r.received, r.acked)
}

func (r *receiver) run(ctx context.Context) error {
	patience := max(r.f.wait, leastPatience)
	for refusals := 0; ; {
		n, err := r.round(ctx, r.f.in.Number, 0)
		if err == nil {
			refusals = 0
		}
		switch {
		case ctx.Err() != nil && r.f.follow && (err == nil || code.Of(err) != nil):
			return nil // Ctrl-C is the normal way to end --follow.
		case err != nil && r.f.follow && isTemporary(err):
			r.a.Note(cli.ErrorLine(code.Of(err)) + " (retrying)")
			backOff(ctx, code.Of(err), refusals)
			refusals++
			continue
		case err != nil:
			return err
		case r.f.max > 0 && r.received >= r.f.max:
			return nil
		case n == 0 && !r.f.follow:
			waited := r.f.wait
			if r.f.in.Number == nil {
				err = r.askMissedPartitions(ctx, patience)
			}
			if r.received == 0 && err == nil {
				fmt.Fprintf(r.a.Err, "no message within %s\n", waited)
			}
			return err
		case n > 0 && !r.f.follow:
			r.f.wait = 0 // Some messages have arrived, so further calls take only what is ready and do not wait.
		}
	}
}

// backOff sleeps before a failed receive is retried, because some errors return immediately and would cause a busy
// loop. The pause doubles from 0.1 s to 1.6 s with the number of earlier failures, and jitter shortens it by up to
// half. It is never shorter than the retry delay that the host has asked for.
func backOff(ctx context.Context, e *code.Error, earlier int) {
	bound := 100 * time.Millisecond << min(earlier, 4)
	select {
	case <-time.After(max(bound/2+rand.N(bound/2), time.Duration(e.RetryAfterMs)*time.Millisecond)):
	case <-ctx.Done():
	}
}

// isTemporary reports whether err is likely to pass, as during a leader election or a host's restart. With --follow,
// the command retries after such an error.
func isTemporary(err error) bool {
	e := code.Of(err)
	if e == nil || errors.Is(err, client.ErrTokenRefused) {
		return false
	}
	switch e.Code.Info().Class {
	case code.ClassTransient, code.ClassRenegotiate, code.ClassNoop:
		return true
	}
	// These errors come from a damaged replica. They pass when the group's home moves to a healthy replica, or the
	// replica is repaired.
	return e.Code == code.Divergent || e.IsUnreadable()
}

// round receives one batch of messages, writes and flushes them, and only then acks them if --ack is given. It returns
// the number of messages.
func (r *receiver) round(ctx context.Context, partition *uint32, minIndex uint64) (int, error) {
	n := maxReceive
	if r.f.max > 0 {
		n = min(n, r.f.max-r.received)
	}
	wait := r.f.wait
	if wait == 0 {
		wait = client.NoWait
	}
	ds, err := r.c.Receive(ctx, r.queue, r.f.group, client.ReceiveOptions{Max: n, Wait: wait, Lease: r.f.lease,
		Consumer: r.f.consumer, Partition: partition, MinIndex: minIndex})
	if err != nil {
		return 0, err
	}
	for _, d := range ds {
		if err := view.WriteDelivery(r.a, r.out, r.f.output, d); err != nil {
			return 0, fmt.Errorf("write a message: %w", err)
		}
	}
	if err := r.out.Flush(); err != nil {
		return 0, fmt.Errorf("write messages: %w", err)
	}
	r.received += len(ds)
	if r.f.ack && len(ds) > 0 {
		return len(ds), r.ack(ctx, ds)
	}
	return len(ds), nil
}

// ack acknowledges messages that have been written to stdout. It ignores a cancellation of ctx, so that messages
// printed just before Ctrl-C are not delivered again.
func (r *receiver) ack(ctx context.Context, ds []*client.Delivery) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.a.TimeoutOr(10*time.Second))
	defer cancel()
	receipts := make([]string, len(ds))
	for i, d := range ds {
		receipts[i] = d.Receipt
	}
	rs, err := r.c.AckWith(ctx, r.queue, r.f.group, client.AckOptions{AcrossHomes: true}, receipts...)
	for _, s := range rs {
		switch {
		case s.Err == nil:
			r.acked++
		case s.Err.Effect == code.EffectMaybe:
			r.unknown++
		default:
			r.refused++
		}
	}
	return err
}
