package message

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

type sendFlags struct {
	lines     bool
	file      string
	raw       bool
	key       string
	headers   []string
	delay     time.Duration
	due       string
	ttl       time.Duration
	priority  int
	dedupID   string
	batch     int
	unordered bool
	progress  bool

	atomic     bool
	expectLast uint64
	in         cli.PartitionFlag
}

const sendHelp = `Publish MESSAGE, or with --file a whole file unchanged. "--file -" reads stdin, but a MESSAGE of "-"
is just that text.

--lines publishes each line of stdin or --file as one message, without its line ending (LF or CR
LF). An empty line is an empty message. A byte order mark is dropped, and UTF-16 input with such a
mark is converted to UTF-8. With --raw, only the LF is removed.

A line counts as ACKED once a quorum has it on disk. During a failover, each line is retried for up
to --timeout with the same sequence number, so no line is stored twice. DUPLICATES counts the
retried lines that were stored already.`

func sendCommand(a *cli.App) *cobra.Command {
	var f sendFlags
	c := &cobra.Command{
		Use:   "send QUEUE [MESSAGE]",
		Short: "publish a message, a file, or every line of a file or stdin",
		Long:  sendHelp,
		Args:  cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := f.message()
			switch {
			case err != nil:
				return err
			case f.lines && len(args) == 2:
				return cli.Usagef("MESSAGE and --lines cannot be combined")
			case cmd.Flags().Changed("file") && f.file == "":
				return cli.Usagef("--file is empty: name a file, or - for stdin")
			case f.file != "" && len(args) == 2:
				return cli.Usagef("MESSAGE and --file cannot be combined")
			case f.raw && !f.lines:
				return cli.Usagef("--raw needs --lines: a single message is always sent as it is")
			case f.atomic && !f.lines:
				return cli.Usagef("--atomic needs --lines: a single message is always atomic")
			case f.lines && !f.atomic && f.in.Number != nil:
				return cli.Usagef("--partition with --lines needs --atomic")
			case f.lines && !f.atomic && cmd.Flags().Changed("expect-last"):
				return cli.Usagef("--expect-last with --lines needs --atomic")
			case f.lines || f.file != "":
				return sendFromInput(cmd.Context(), a, args[0], m, f, f.conditions(cmd.Flags().Changed))
			case len(args) == 1:
				return cli.Usagef("no message: give one as argument, or --file FILE, or --file - for all of stdin, " +
					"or --lines for each line of stdin")
			case args[1] == "-":
				a.Note("the message is the text \"-\": to send stdin, use --file -")
			}
			m.Body = []byte(args[1])
			return sendOne(cmd.Context(), a, args[0], m, f.conditions(cmd.Flags().Changed))
		},
	}
	fs := c.Flags()
	fs.BoolVar(&f.lines, "lines", false, "send every line of stdin or --file as a message")
	fs.StringVar(&f.file, "file", "", "send this file as one message, or its lines with --lines; - is stdin")
	fs.BoolVar(&f.raw, "raw", false, "with --lines: keep CR, a byte order mark and UTF-16 unchanged")
	fs.StringVar(&f.key, "key", "", "message key, for key order and partitioning (SQS: message group id)")
	fs.StringArrayVar(&f.headers, "header", nil, "message header as name=value; may be repeated")
	fs.DurationVar(&f.delay, "delay", 0, "delay delivery by this duration")
	fs.StringVar(&f.due, "due", "",
		"delay delivery until this time, such as 2030-01-02T15:04:05Z; a past time is due now")
	fs.DurationVar(&f.ttl, "ttl", 0, "time to live (TTL): the message expires after this duration")
	fs.IntVar(&f.priority, "priority", 0,
		"priority from 0 to 9, with 9 delivered first; a queue with key order refuses priorities")
	fs.StringVar(&f.dedupID, "dedup-id", "",
		"deduplication id: a second message with this id is dropped within the queue's dedup window")
	fs.IntVar(&f.batch, "batch", 1024, "with --lines: maximum number of messages per request, 1 to 8192")
	fs.BoolVar(&f.unordered, "unordered", false,
		"with --lines: send several requests at once; lines may be stored out of order")
	fs.BoolVar(&f.atomic, "atomic", false, "with --lines: store all lines or none; at most 8,192 lines")
	f.in.Register(c, "chosen by key, otherwise by dedup id, otherwise round robin")
	fs.Uint64Var(&f.expectLast, "expect-last", 0,
		"publish only if this is the queue's last address (offset); 0 expects an empty queue")
	fs.BoolVar(&f.progress, "progress", false, "show progress even if stderr is not a terminal")
	return c
}

// message validates the flags, and returns a message without a body. It has the key, headers and other settings that
// all messages of this send share.
func (f *sendFlags) message() (client.Message, error) {
	m := client.Message{Delay: f.delay, TTL: f.ttl, Priority: uint8(f.priority)}
	if f.priority < 0 || f.priority > client.MaxPriority {
		return m, cli.Usagef("--priority %d: must be 0 to %d", f.priority, client.MaxPriority)
	}
	if f.delay < 0 || f.ttl < 0 {
		return m, cli.Usagef("--delay and --ttl cannot be negative")
	}
	if f.due != "" {
		var err error
		if m.Due, err = notation.ParseTime(f.due); err != nil {
			return m, cli.Usagef("--due %v", err)
		}
		if f.delay != 0 {
			return m, cli.Usagef("--delay and --due cannot be combined")
		}
	}
	if f.batch < 1 || f.batch > 8192 {
		return m, cli.Usagef("--batch %d: must be 1 to 8192", f.batch)
	}
	if f.lines && f.dedupID != "" {
		return m, cli.Usagef("--dedup-id with --lines would drop every line but the first")
	}
	if f.key != "" {
		m.Key = []byte(f.key)
	}
	if f.dedupID != "" {
		m.DedupID = []byte(f.dedupID)
	}
	var err error
	m.Headers, err = parseHeaders(f.headers)
	return m, err
}

func parseHeaders(flags []string) (headers []client.Header, _ error) {
	for _, h := range flags {
		name, value, ok := strings.Cut(h, "=")
		if !ok || name == "" {
			return nil, cli.Usagef("--header %q: must be name=value", h)
		}
		headers = append(headers, client.Header{Name: name, Value: []byte(value)})
	}
	return headers, nil
}

const sendTimeout = 60 * time.Second

// sendFromInput publishes the contents of a file or of stdin, either as one message or as one message for each line.
func sendFromInput(ctx context.Context, a *cli.App, queue string, m client.Message, f sendFlags,
	on client.PublishOptions) error {
	in, err := openInput(ctx, a, f.file)
	if err != nil {
		return err
	}
	defer in.close()
	switch {
	case f.atomic:
		return sendAtomic(ctx, a, queue, m, on, in.lines(f.raw, a.Note))
	case f.lines:
		return sendLines(ctx, a, queue, m, f, in.lines(f.raw, a.Note))
	}
	if m.Body, err = in.body(); err != nil {
		return cli.OnCancel(err, "nothing was sent")
	}
	return sendOne(ctx, a, queue, m, on)
}

func sendOne(ctx context.Context, a *cli.App, queue string, m client.Message, on client.PublishOptions) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	o.FailFast = a.Timeout == 0 // A user who gives --timeout wants the command to keep retrying for that long.
	o.PublishTimeout = a.TimeoutOr(sendTimeout)
	o.OnPublishRefused = noteWaits(a, o.PublishTimeout)
	return cli.WithNewClient(ctx, o, func(ctx context.Context, c *client.Client) error {
		ctx, cancel := context.WithTimeout(ctx, o.PublishTimeout)
		defer cancel()
		rs, err := c.PublishWith(ctx, queue, on, m)
		if err != nil {
			return err
		}
		r := rs[0]
		t := cli.NewTable("QUEUE", "ADDRESS", "DUPLICATE", "DATA_COPIES", "SHARD", "INDEX", "PARTITION")
		t.AddRow(queue, r.Address, r.Duplicate, r.DataCopies, r.Shard, r.Index, r.Partition)
		t.AddJSONField("id", cli.JobID(queue, r.Partition, r.Address))
		return a.PrintOne(t)
	})
}

// lineSender holds the state of one run of `tierq send --lines`. One goroutine reads and publishes the lines, and
// another waits for the results and counts them.
type lineSender struct {
	queue string
	c     *client.Client
	m     client.Message

	lines  *lineReader
	window *sendWindow

	read, acked, duplicates, refused, unknown, bytes atomic.Int64
	// readBytes is the size of the lines read so far. Like the field s.bytes, it counts one extra byte for each line
	// end.
	readBytes atomic.Int64
	// first is the first publish error. Read it only after the counting goroutine has finished.
	first  error
	failed atomic.Bool
}

// maxLinesInFlight is the maximum number of lines that have been read but not confirmed yet. The client's own buffer
// limits their size in bytes.
const maxLinesInFlight = 16384

// cancelGrace is how long a send still waits after Ctrl-C for the results of the lines that it has already published.
const cancelGrace = 5 * time.Second

// sentLine is a published line whose result is still pending.
type sentLine struct {
	future *client.Future
	bytes  int
}

func sendLines(ctx context.Context, a *cli.App, queue string, m client.Message, f sendFlags, lines *lineReader) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	o.PublishTimeout = a.TimeoutOr(sendTimeout)
	o.OnPublishRefused = noteWaits(a, o.PublishTimeout)
	o.MaxBatchMessages, o.Unordered, o.RefreshEvery = f.batch, f.unordered, 30*time.Second
	began := time.Now()
	s := &lineSender{queue: queue, m: m, lines: lines, window: newSendWindow(o.PublishTimeout)}
	err = cli.WithNewClient(ctx, o, func(ctx context.Context, c *client.Client) error {
		s.c = c
		done := cli.StartProgress(a.Screen, f.progress, s.line)
		defer done()
		return s.run(ctx)
	})
	took := time.Since(began)
	t := cli.NewTable("QUEUE", "ACKED", "DUPLICATES", "REFUSED", "UNKNOWN", "BYTES", "SECONDS", "PER_SECOND")
	t.AddRow(queue, s.acked.Load(), s.duplicates.Load(), s.refused.Load(), s.unknown.Load(), s.bytes.Load(),
		cli.TwoDecimals(took.Seconds()), cli.TwoDecimals(float64(s.acked.Load())/took.Seconds()))
	return errors.Join(a.PrintOne(t), cli.OnCancel(err, "%d lines are stored, %d more may be, and the rest is not",
		s.acked.Load(), s.unknown.Load()))
}

func (s *lineSender) line() (int64, int64, string) {
	// Progress is the confirmed fraction of the lines read, scaled to the input bytes consumed. Scaling is needed
	// because CRs or UTF-16 make the input larger than its lines.
	in, acked := s.lines.in, float64(s.bytes.Load())/float64(max(s.readBytes.Load(), 1))
	return int64(acked * float64(in.taken.Load())), in.size, fmt.Sprintf("%d acked, %d in flight, %d duplicates",
		s.acked.Load(), s.read.Load()-s.acked.Load()-s.refused.Load()-s.unknown.Load(), s.duplicates.Load())
}

// run publishes lines until the input ends, a publish fails permanently, or ctx ends. It then waits for the results of
// all published lines.
func (s *lineSender) run(ctx context.Context) error {
	futures := make(chan sentLine, maxLinesInFlight)
	graceCtx, release := outlasting(ctx, cancelGrace)
	defer release()
	var counter sync.WaitGroup
	counter.Add(1)
	go func() {
		defer counter.Done()
		for f := range futures {
			s.count(graceCtx, f)
		}
	}()
	err := s.publish(ctx, futures)
	close(futures)
	counter.Wait()
	if s.first != nil {
		return s.first
	}
	return err
}

func (s *lineSender) publish(ctx context.Context, futures chan<- sentLine) error {
	for s.window.enter(); !s.failed.Load() && ctx.Err() == nil; s.window.enter() {
		body, err := s.lines.next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		m := s.m
		m.Body = body
		s.read.Add(1)
		s.readBytes.Add(int64(len(body)) + 1)
		futures <- sentLine{s.c.PublishAsync(ctx, s.queue, m), len(body)}
	}
	if ctx.Err() != nil {
		return errors.New("stopped before the end of the input: the lines counted as ACKED are stored, and the rest " +
			"was not sent")
	}
	return nil
}

// count waits for the result of one publish, and updates the counters. The wait ends early if ctx ends, or if the
// client's publish timeout expires.
func (s *lineSender) count(ctx context.Context, f sentLine) {
	p, err := f.future.Wait(ctx)
	defer s.window.leave(p.Elapsed)
	var e *code.Error
	switch {
	case err == nil:
		s.acked.Add(1)
		s.bytes.Add(int64(f.bytes) + 1)
		if p.Duplicate {
			s.duplicates.Add(1)
		}
		return
	case errors.As(err, &e) && e.Effect == code.EffectMaybe:
		s.unknown.Add(1)
	default:
		s.refused.Add(1)
	}
	if s.first == nil {
		s.first = err
	}
	s.failed.Store(true)
}

// outlasting returns a context that lasts for the given duration beyond the end of ctx. Calling the returned function
// cancels it at once.
func outlasting(ctx context.Context, by time.Duration) (_ context.Context, release func()) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(by, cancel) })
	return longer, func() { stop(); cancel() }
}

// noteWaits returns a callback for client.Options.OnPublishRefused that tells the user on stderr why a send is waiting,
// such as a full queue. The callback reports each reason only once. It ignores errors that pass by themselves, such as
// those during an election.
func noteWaits(a *cli.App, timeout time.Duration) func(string, *code.Error) {
	var said sync.Map
	return func(_ string, e *code.Error) {
		switch e.Code {
		case code.QueueFull, code.QuotaExceeded, code.StorageHighWatermark, code.InSyncNotEnough:
			if _, again := said.LoadOrStore(e.Code, true); !again {
				a.Note(fmt.Sprintf("waiting up to %v (--timeout): %s", timeout, cli.ErrorLine(e)))
			}
		}
	}
}
