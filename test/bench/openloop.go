package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// bound is the P99, from due to handled, within which a rate holds.
	bound = 131_800 * time.Microsecond
	// goalRate is the rate, in messages a second, that the crowd should reach.
	goalRate = 10_000
)

// trial is one run of an open loop.
type trial struct {
	rate int
	time time.Duration
	// latePercent of the measured messages may miss the bound. The trial fails as soon as more have missed it. With
	// 100 the trial only measures.
	latePercent int
}

// crowdFloorBytes is added to the heap floor for a crowd. A collection among 1,000 clients stops the load for 0.2 s,
// and three of those in a minute would decide the P99.
const crowdFloorBytes = 1 << 30

// openLoop publishes at a rate, whatever is answered. A body begins with the loop's number and the message's, four
// bytes each, so a message that comes twice counts once.
type openLoop struct {
	answers
	trial
	stage *stage
	id    uint32
	began time.Time
	// took has the time from due to handled of each message, or 0 while it is not handled. Those before warm are not
	// measured.
	took    []atomic.Int64
	warm    int
	handled atomic.Int64

	// The publishing goroutine has sent so many messages, has judged so many, and has found so many of them late.
	sent, judged, late int
}

// hold runs a trial and drains the queues. If it returns an error, drained says whether the stage can take another
// trial.
func (s *stage) hold(ctx context.Context, m *meter, t trial) (f figures, drained bool, err error) {
	s.loops++
	l := &openLoop{trial: t, stage: s, id: s.loops, warm: t.messages(warmUp(t.time))}
	l.took, l.judged = make([]atomic.Int64, l.warm+t.messages(t.time)), l.warm
	if s.row.clients > 0 {
		floor := make([]byte, crowdFloorBytes)
		defer runtime.KeepAlive(floor)
		runtime.GC()
	}
	l.began = time.Now()
	s.loop.Store(l)
	l.publish(ctx, m)
	ran := time.Since(l.began)
	m.stop(l.handled.Load())
	drained = await(ctx, drainTime, l.drained)
	if err := l.verdict(ran); err != nil {
		return figures{}, drained, err
	}
	f, err = m.figures()
	f.time(l.latencies())
	f.note = pauses(l.latencies(), t)
	return f, drained, err
}

// messages is how many messages are due in d; at least one.
func (t trial) messages(d time.Duration) int { return max(1, int(d*time.Duration(t.rate)/time.Second)) }

// due is the time of a message, from the loop's beginning.
func (t trial) due(message int) time.Duration {
	return time.Duration(message) * time.Second / time.Duration(t.rate)
}

// publish sends what is due each millisecond, until all is sent or the trial has failed.
func (l *openLoop) publish(ctx context.Context, m *meter) {
	ticks := time.NewTicker(time.Millisecond)
	defer ticks.Stop()
	s, done := l.stage, l.note
	for l.sent < len(l.took) && ctx.Err() == nil {
		now := time.Since(l.began)
		if l.judge(now); l.tooLate() || l.failed.Load() > 0 {
			return
		}
		if l.due(l.sent) > now {
			<-ticks.C
			continue
		}
		if l.sent == l.warm {
			m.start(l.handled.Load())
		}
		client, queue := s.route(int64(l.sent))
		s.peer.Async(ctx, client, queue, l.nextBody(), done)
		l.sent++
	}
}

// nextBody is the body of the message that is sent next.
func (l *openLoop) nextBody() []byte {
	body := bytes.Clone(l.stage.bodies.next(l.stage.row.bytes))
	binary.LittleEndian.PutUint32(body, l.id)
	binary.LittleEndian.PutUint32(body[4:], uint32(l.sent))
	return body
}

func (l *openLoop) handle(body []byte) {
	if len(body) < 8 || binary.LittleEndian.Uint32(body) != l.id {
		return
	}
	message := int(binary.LittleEndian.Uint32(body[4:]))
	took := max(1, time.Since(l.began)-l.due(message))
	if message < len(l.took) && l.took[message].CompareAndSwap(0, int64(took)) {
		l.handled.Add(1)
	}
}

// judge counts the late ones among the measured messages whose bound has passed by now.
func (l *openLoop) judge(now time.Duration) {
	for ; l.judged < len(l.took) && l.due(l.judged)+bound < now; l.judged++ {
		if took := time.Duration(l.took[l.judged].Load()); took == 0 || took > bound {
			l.late++
		}
	}
}

func (l *openLoop) tooLate() bool { return 100*l.late > l.latePercent*(len(l.took)-l.warm) }

func (l *openLoop) drained() bool {
	return l.count() >= int64(l.sent) && l.handled.Load() >= l.confirmed.Load()
}

// verdict says why the trial has failed, after its drain, or is nil. The loop published for ran.
func (l *openLoop) verdict(ran time.Duration) error {
	if err := l.check(int64(l.sent)); err != nil {
		return err
	}
	if n := int64(l.sent) - l.handled.Load(); n > 0 {
		return fmt.Errorf("%d of %d messages were not delivered within %v", n, l.sent, drainTime)
	}
	if l.judge(l.due(len(l.took)) + bound); l.tooLate() {
		return fmt.Errorf("more than %d %% late after %v", l.latePercent, ran.Round(100*time.Millisecond))
	}
	return nil
}

func (l *openLoop) latencies() []time.Duration {
	took := make([]time.Duration, 0, len(l.took)-l.warm)
	for i := l.warm; i < len(l.took); i++ {
		took = append(took, time.Duration(l.took[i].Load()))
	}
	return took
}

// pauses names the longest stretches in which messages missed the bound. took is in the order of the messages.
func pauses(took []time.Duration, t trial) string {
	type stretch struct {
		first, last int
		worst       time.Duration
	}
	var all []stretch
	for i, d := range took {
		if d <= bound {
			continue
		}
		if len(all) == 0 || t.due(i-all[len(all)-1].last) > bound {
			all = append(all, stretch{first: i})
		}
		s := &all[len(all)-1]
		s.last, s.worst = i, max(s.worst, d)
	}
	slices.SortStableFunc(all, func(a, b stretch) int { return (b.last - b.first) - (a.last - a.first) })
	var texts []string
	for _, s := range all[:min(len(all), 5)] {
		texts = append(texts, fmt.Sprintf("%.1f to %.1f s (%s)", t.due(s.first).Seconds(), t.due(s.last).Seconds(),
			millis(s.worst)))
	}
	longest := strings.Join(texts, ", ")
	return unless(len(all) == 0, fmt.Sprintf("late stretches: %d, the longest: %s", len(all), longest))
}
