package auditlog

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	maxWaiting = 1000
	// maxBatch of the largest records fit one command.
	maxBatch = 32
	// attemptTimeout ends the wait for a proposal that a change of leader has dropped.
	attemptTimeout = 2 * time.Second
	// The pause after a failure begins at firstPause, and doubles up to longestPause.
	firstPause   = 10 * time.Millisecond
	longestPause = 500 * time.Millisecond
)

// Publish is QueueService.Publish of a server that forwards.
type Publish func(context.Context, *tierqv1.PublishRequest) (*tierqv1.PublishResponse, error)

// entry is a record on its way. The message keeps its seq, so a repeat stores nothing twice.
type entry struct {
	message *tierqv1.OutMessage
	added   time.Time
	ended   chan struct{}
	stored  bool // set before ended is closed
}

// await reports whether the record is stored before ctx ends.
func (e *entry) await(ctx context.Context) bool {
	select {
	case <-e.ended:
		return e.stored
	case <-ctx.Done():
		return false
	}
}

// writer publishes records to partition 0, one batch at a time.
type writer struct {
	tenant, queue string
	producer      uint64
	epoch         uint64 // used only by run
	log           *zap.Logger
	lost          prometheus.Counter
	tellOfLoss    rate.Sometimes
	added         chan struct{}
	// create and awaitFleet are those of Options.
	create, awaitFleet func(context.Context) error

	mu      sync.Mutex
	seq     uint64
	waiting []*entry    // by seq
	failure *code.Error // of the last attempt
}

func newWriter(o Options) *writer {
	w := &writer{
		tenant: o.Tenant, queue: o.Queue, producer: rand.Uint64() | 1, added: make(chan struct{}, 1),
		log:        o.Logger.With(zap.String("tenant", o.Tenant), zap.String("queue", o.Queue)),
		tellOfLoss: rate.Sometimes{Interval: time.Minute}, create: o.Create, awaitFleet: o.AwaitFleet,
	}
	w.lost = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "tierq_trail_lost_total", Help: "Audit records that could not be stored in the audit log's queue, and " +
			"are only in this host's log.",
	})
	o.Registerer.MustRegister(w.lost, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tierq_trail_wait_seconds", Help: "How long this host's oldest audit record has waited to be stored in " +
			"the audit log's queue.",
	}, func() float64 {
		if oldest := w.first(1); len(oldest) > 0 {
			return time.Since(oldest[0].added).Seconds()
		}
		return 0
	}))
	return w
}

func (w *writer) add(m *tierqv1.OutMessage, room int) *entry {
	e := &entry{message: m, added: time.Now(), ended: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.waiting) >= room {
		w.lose("too many records wait")
		close(e.ended)
		return e
	}
	w.seq++
	m.Seq, w.waiting = w.seq, append(w.waiting, e)
	select {
	case w.added <- struct{}{}:
	default:
	}
	return e
}

func (w *writer) lose(why string) {
	w.lost.Inc()
	w.tellOfLoss.Do(func() {
		w.log.Warn("audit records are only in this host's log", event.Is("trail-stalled"), zap.String("error", why))
	})
}

func (w *writer) first(n int) []*entry {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.waiting[:min(n, len(w.waiting))])
}

// overdue returns the oldest record if the record has waited longer than an act would, and otherwise nil.
func (w *writer) overdue() *entry {
	if oldest := w.first(1); len(oldest) > 0 && time.Since(oldest[0].added) >= patience {
		return oldest[0]
	}
	return nil
}

// backlog returns how many records wait, since when, and why. The cause may be nil.
func (w *writer) backlog() (waiting int, since time.Time, cause *code.Error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.waiting) > 0 {
		since = w.waiting[0].added
	}
	return len(w.waiting), since, w.failure
}

func (w *writer) end(e *entry, stored bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting = slices.DeleteFunc(w.waiting, func(other *entry) bool { return other == e })
	e.stored = stored
	close(e.ended)
}

func (w *writer) start(publish Publish) (stop func()) {
	ctx, cancel := context.WithCancel(api.WithTenant(context.Background(), w.tenant))
	var running sync.WaitGroup
	running.Go(func() { w.run(ctx, publish) })
	if w.create != nil {
		running.Go(func() { w.createAtStart(ctx) })
	}
	return func() {
		last, giveUp := context.WithTimeout(ctx, patience)
		defer giveUp()
		for _, e := range w.first(maxWaiting) {
			e.await(last)
		}
		cancel()
		running.Wait()
		for _, e := range w.first(maxWaiting) {
			w.lose("the host stops")
			w.end(e, false)
		}
	}
}

// createAtStart lets readers find the queue before its first record. A failure is reported once a record waits.
func (w *writer) createAtStart(ctx context.Context) {
	for pause := firstPause; w.awaitFleet(ctx) == nil && w.createQueue(ctx) != nil; pause = min(2*pause, time.Minute) {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (w *writer) createQueue(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return w.create(ctx)
}

func (w *writer) run(ctx context.Context, publish Publish) {
	size, pause, told := maxBatch, firstPause, code.Code(0)
	for ctx.Err() == nil {
		batch := w.first(size)
		if len(batch) == 0 {
			select {
			case <-w.added:
			case <-ctx.Done():
			}
			continue
		}
		failed := w.attempt(ctx, publish, batch)
		if failed == nil {
			if told != 0 {
				w.log.Info("the audit log is written again", event.Is("trail-resumed"))
			}
			size, pause, told = min(2*size, maxBatch), firstPause, 0
			continue
		}
		if failed.Code != told && w.overdue() != nil && ctx.Err() == nil {
			told = failed.Code
			w.log.Warn("the audit log cannot be written: records wait", event.Is("trail-stalled"), zap.Error(failed))
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		size, pause = 1, min(2*pause, longestPause) // One record at a time, so that a batch is never the cause.
	}
}

// attempt is send, and then removes the causes of a failure that a host can remove.
func (w *writer) attempt(ctx context.Context, publish Publish, batch []*entry) *code.Error {
	failed := w.send(ctx, publish, batch)
	switch {
	case failed == nil:
	case failed.Code == code.ProducerEpochStale: // A restored queue demands a new epoch.
		w.epoch++
	case failed.Code == code.UnknownQueue && w.create != nil:
		if err := w.createQueue(ctx); err != nil {
			failed = apierror.Of(err)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failure = failed
	return failed
}

// send ends the entries that are stored or never can be, and returns why others stay.
func (w *writer) send(ctx context.Context, publish Publish, batch []*entry) (failed *code.Error) {
	m := &tierqv1.PublishRequest{
		Queue: w.queue, Partition: new(uint32), ProducerId: w.producer, ProducerEpoch: w.epoch,
		Low: batch[0].message.Seq,
	}
	for _, e := range batch {
		m.Messages = append(m.Messages, e.message)
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	out, err := publish(ctx, m)
	if err != nil {
		if len(batch) > 1 {
			return apierror.Of(err)
		}
		return w.judge(batch[0], apierror.Of(err))
	}
	for i, result := range out.GetResults() {
		if result.GetCode() == 0 {
			w.end(batch[i], true)
		} else if e := w.judge(batch[i], code.New(code.Code(result.GetCode()), "%s", result.GetText())); e != nil {
			failed = e
		}
	}
	return failed
}

// judge gives up a record that no repeat can store, and returns any other refusal.
func (w *writer) judge(e *entry, refused *code.Error) *code.Error {
	if !code.Is(refused, code.TooLarge, code.SeqExpired) {
		return refused
	}
	w.lose(refused.Error())
	w.end(e, false)
	return nil
}
