package home

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/testseed"
)

// newDeskWithHistory is a desk at the level that keeps losses and histories.
func newDeskWithHistory(t *testing.T, o queue.QueueOptions, c queue.GroupConfig) *desk {
	d := newDesk(t, o, c)
	d.do(&queue.Retention{Stamp: d.stamp(), FormatLevel: queue.LevelEnds, Binding: true})
	t.Cleanup(func() { require.NoError(t, d.state.Check()) })
	return d
}

// crash lets all leases run out, and waits for their backoff and for the crashes to count as over.
func (d *desk) crash() {
	d.now += time.Hour
	d.led.runOut(d.now, d.stamp())
	d.flush()
	d.now += maxQuietWait
	require.NoError(d.t, d.led.Check())
}

func (d *desk) job(a queue.Address) queue.Job {
	job, err := d.state.Job(a, d.stamp())
	require.NoError(d.t, err)
	return job
}

func outcomes(job queue.Job) (list []queue.Outcome) {
	for _, a := range job.History.Attempts {
		list = append(list, a.Outcome)
	}
	return list
}

// workUntilIdle is a worker that acks each batch, unless the batch has the poison message.
func (d *desk) workUntilIdle(poison queue.Address, afterCrash func()) (runs map[queue.Address]int) {
	runs = map[queue.Address]int{}
	for ds := d.receive(16); len(ds) > 0; ds = d.receive(16) {
		for _, a := range addresses(ds) {
			runs[a]++
		}
		if !slices.Contains(addresses(ds), poison) {
			d.ack(ds)
			continue
		}
		d.crash()
		afterCrash()
	}
	return runs
}

func TestOnlyThePoisonMessageDies(t *testing.T) {
	ownKeys := func(i int) queue.Message { return queue.Message{Key: fmt.Append(nil, i)} }
	for name, c := range map[string]struct {
		options queue.QueueOptions
		config  queue.GroupConfig
		message func(int) queue.Message
	}{
		"plain":              {message: ownKeys},
		"several partitions": {options: queue.QueueOptions{Partitions: 4}, message: ownKeys},
		"fair":               {config: queue.GroupConfig{Fair: true}, message: of("noisy")},
		"key order":          {options: inKeys, message: ownKeys},
		"key batches":        {options: inKeys, config: queue.GroupConfig{KeyBatches: true}, message: of("k")},
	} {
		for _, attempts := range []uint32{1, 5} {
			for _, poison := range []queue.Address{1, 7, 16} {
				t.Run(fmt.Sprint(name, "/", attempts, " attempts/poison ", poison), func(t *testing.T) {
					c.config.MaxAttempts = attempts
					d := newDeskWithHistory(t, c.options, c.config)
					d.send(40, c.message)
					afterCrash := func() {}
					if poison == 7 { // The losses are stored, so a new home goes on.
						afterCrash = d.restart
					}
					runs := d.workUntilIdle(poison, afterCrash)

					sums := d.info().Counters
					require.Equal(t, []uint64{39, 1}, []uint64{sums.Acked, sums.Dead})
					require.Equal(t, uint64(attempts-1), sums.Retries, "no other message has used an attempt")
					require.Equal(t, queue.StateDead, d.job(poison).Groups[0].State)
					require.LessOrEqual(t, runs[poison], int(attempts)+isolatedLosses)
				})
			}
		}
	}
}

func TestWhichExpiriesUseAnAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		options  queue.QueueOptions
		config   queue.GroupConfig
		messages int
		take     take
		attempt  uint32
	}{
		"the only lease":            {messages: 1, attempt: 2},
		"two leases":                {messages: 2, attempt: 1},
		"one of several partitions": {options: queue.QueueOptions{Partitions: 2}, messages: 1, attempt: 1},
		"a group of SQS":            {config: queue.GroupConfig{DeadAtReceive: true}, messages: 2, attempt: 2},
		"a receive of SQS":          {take: take{countExpiry: true}, messages: 2, attempt: 2},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDeskWithHistory(t, c.options, c.config)
			d.send(c.messages, of(""))
			c.take.max, c.take.maxBytes, c.take.lease = 16, 1<<20, time.Minute
			_, _, err := d.led.take(c.take, d.now, d.stamp(), nil)
			require.NoError(t, err)
			d.crash()
			ds := d.receive(16)
			require.Len(t, ds, c.messages)
			for _, again := range ds {
				require.Equal(t, []any{c.attempt, ranOut}, []any{again.Attempt, again.Reason})
			}
		})
	}
}

func TestAMessageBehindAFailedOneCostsNothing(t *testing.T) {
	limits := queue.Limits{RatePerKey: queue.Rate{Count: 2, PeriodMs: 24 * 3_600_000, Burst: 2}}
	d := newDeskWithHistory(t, inKeys, queue.GroupConfig{KeyBatches: true, MaxAttempts: 2, Limits: limits})
	d.now += 24 * time.Hour // The bucket fills.
	d.send(2, of("k"))
	ds := d.receive(2)
	require.Len(t, ds, 2)
	d.nack(ds[:1], NackItem{})
	d.crash()
	require.Zero(t, d.job(2).Groups[0].Attempts)
	require.Len(t, d.receive(2), 1, "the second message has returned its token")
}

func (d *desk) nack(ds []Delivery, n NackItem) {
	d.settle(ds, func(r Receipt, by ref) code.Code { return d.led.nack(r, n, by, d.now, d.stamp()) })
}

func TestSuspectsSpeedUpAsTheySucceed(t *testing.T) {
	d := newDeskWithHistory(t, queue.QueueOptions{}, queue.GroupConfig{MaxInFlight: 10_000})
	const n = maxWaitingSuspects + 500
	d.send(n, of(""))
	for range queue.SuspectLosses {
		require.Len(t, d.all(), n)
		d.crash()
	}
	require.Equal(t, []uint64{n, n}, []uint64{d.account().Suspects, d.account().Retrying})
	fresh := d.send(1, of(""))
	ds := d.all()
	require.Equal(t, []queue.Address{1, fresh}, addresses(ds), "other messages do not wait for suspects")
	require.Len(t, d.led.suspects.waiting.items, maxWaitingSuspects)

	rounds := 0
	for ; len(ds) > 0; ds, rounds = d.all(), rounds+1 {
		d.ack(ds)
		d.now += suspectPause
	}
	require.Zero(t, d.info().Counters.Unfinished)
	require.Less(t, rounds, 60)
}

func TestAnIsolatedSuspectWaitsForQuietButNotForEver(t *testing.T) {
	d := newDeskWithHistory(t, queue.QueueOptions{Partitions: 2}, queue.GroupConfig{})
	d.send(1, of(""))
	for range isolatedLosses {
		d.receive(1)
		d.crash()
	}
	began := d.now
	for d.now -= time.Minute; ; d.now += time.Minute { // Another lease runs out every minute.
		d.led.suspects.noteLoss(&entry{deadline: time.Minute}, 0, d.now)
		if len(d.receive(1)) > 0 {
			break
		}
	}
	require.InDelta(t, maxQuietWait, d.now-began, float64(time.Minute))
}

func TestAnOperatorsRetryClearsASuspect(t *testing.T) {
	d := newDeskWithHistory(t, queue.QueueOptions{}, queue.GroupConfig{})
	d.send(3, of(""))
	for range queue.SuspectLosses {
		d.all()
		d.crash()
	}
	first := d.all()
	a := &acting{ActRequest: ActRequest{Act: ActRetry, Addresses: []queue.Address{2, 3}}, call: newCall(2)}
	_, err := d.led.act(a, moment{d.now, d.stamp()})
	require.NoError(t, err)
	d.flush()
	require.Equal(t, []queue.Address{1, 2, 3}, addresses(append(first, d.all()...)))
}

func TestAClaimSparesTheLastAttemptOfSeveralLeases(t *testing.T) {
	d := newDeskWithHistory(t, queue.QueueOptions{}, queue.GroupConfig{MaxAttempts: 1})
	d.send(2, of(""))
	for _, x := range d.all() {
		d.led.claim(d.led.tracked[x.Message.Address], take{}, d.now, d.stamp()).join(ref{newCall(1), 0})
	}
	d.flush()
	require.Zero(t, d.info().Counters.Dead)
	require.Equal(t, []queue.Outcome{queue.OutcomeLost}, outcomes(d.job(2)))
}

// crashingWorker is one process with 16 handlers that takes messages from three partitions. It dies halfway through
// each poison message, and its supervisor starts it again.
type crashingWorker struct {
	*partitioned
	takes  map[place3]time.Duration
	poison map[place3]bool

	mu   sync.Mutex
	runs map[place3]int
}

// place3 is an address in one of the three partitions.
type place3 struct {
	partition int
	address   queue.Address
}

const crashLease = 10 * time.Second

// live runs the process until it crashes, or for a minute.
func (w *crashingWorker) live() {
	ctx, crash := context.WithTimeout(w.Context(), time.Minute)
	var handlers sync.WaitGroup
	defer handlers.Wait()
	defer crash()
	free := make(chan struct{}, 16)
	for p := 0; ctx.Err() == nil; p = (p + 1) % len(w.homes) {
		time.Sleep(50 * time.Millisecond) // This is the fake clock.
		room := min(cap(free)-len(free), 6)
		if deadline, _ := ctx.Deadline(); room == 0 || time.Until(deadline) < crashLease {
			continue
		}
		ds, _ := w.homes[p].Receive(ctx, "g", ReceiveRequest{Max: room, Lease: crashLease, HasLease: true})
		for _, d := range ds {
			free <- struct{}{}
			handlers.Go(func() {
				w.handle(ctx, crash, p, d)
				<-free
			})
		}
	}
}

func (w *crashingWorker) handle(ctx context.Context, crash func(), p int, d Delivery) {
	at := place3{p, d.Message.Address}
	w.mu.Lock()
	w.runs[at]++
	w.mu.Unlock()
	select {
	case <-ctx.Done():
	case <-time.After(w.takes[at]):
		if w.poison[at] {
			crash()
		} else {
			_, _ = w.homes[p].Ack(ctx, "g", []string{d.Receipt}) // The process may crash meanwhile.
		}
	}
}

func (w *crashingWorker) unfinished() (n uint64) {
	for _, k := range w.homes {
		g, _ := k.o.Reader.Group(worldGroup)
		n += g.Counters.Unfinished
	}
	return n
}

func TestPoisonMessagesInSeveralPartitionsKillNoOthers(t *testing.T) {
	for i, poisons := range []int{1, 1, 2, 3, 5, 12} {
		config := queue.GroupConfig{MaxAttempts: 1 + uint32(i%2)}
		inPartitions(t, fmt.Sprint(poisons, " of 300"), queue.LevelEnds, config, func(q *partitioned) {
			random := rand.New(rand.NewPCG(uint64(testseed.Or(q.T, 1)), uint64(i)))
			w := &crashingWorker{partitioned: q, takes: map[place3]time.Duration{}, poison: map[place3]bool{},
				runs: map[place3]int{}}
			for n, shuffled := range random.Perm(300) {
				at := place3{shuffled % 3, queue.Address(1 + shuffled/3)}
				w.takes[at], w.poison[at] = time.Duration(100+random.IntN(3000))*time.Millisecond, n < poisons
			}
			for began := time.Now(); w.unfinished() > 0; w.live() {
				require.Less(q, time.Since(began), 2*time.Hour)
			}
			for at, poison := range w.poison {
				job, err := q.homes[at.partition].o.Reader.(machineState).Job(at.address, stampZero)
				require.NoError(q, err)
				assert.Equal(q, poison, job.Groups[0].State == queue.StateDead, "%v: %v", at, outcomes(job))
				assert.LessOrEqual(q, w.runs[at], int(config.MaxAttempts)+isolatedLosses, "%v", at)
			}
		})
	}
}

func TestThePermit(t *testing.T) {
	g := grantor{openAt: permitLife}
	want := func(p uint32) PermitRequest { return PermitRequest{Partition: p, Want: true} }
	for i, step := range []struct {
		at      time.Duration
		request PermitRequest
		granted bool
		why     string
	}{
		{0, want(1), false, "the permit of an earlier home may still be in use"},
		{3, want(1), true, ""},
		{4, want(2), false, "partition 1 has it"},
		{5, PermitRequest{Partition: 1, InUse: true}, true, ""},
		{7, want(2), false, "it was renewed"},
		{7, PermitRequest{Partition: 1, QuietIn: 10 * time.Second}, false, "given back after a crash"},
		{8, want(2), false, "the crashes have not stopped"},
		{9, PermitRequest{Partition: 2, Want: true, Impatient: true}, true, ""},
		{17, want(1), true, "partition 2 has been silent"},
		{19, want(1), true, ""},
		{20, want(2), false, ""},
		{21, want(1), false, "partition 1 has not used it, and another one waits"},
		{22, want(2), true, ""},
	} {
		require.Equal(t, step.granted, g.serve(step.request, step.at*time.Second), "step %d: %s", i, step.why)
	}
}
