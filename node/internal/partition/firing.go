package partition

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/internal/timetable"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// firingsAtOnce bounds the schedules of one round. Their publishes share commands.
	firingsAtOnce = 64
	// timesAtOnce bounds the times of one publish, so that the largest schedule fits one command.
	timesAtOnce = 100
	// scheduleFaultAfter is for how long a schedule must have been refused before the doctor hears of it.
	scheduleFaultAfter = time.Minute
)

// fire takes one round through the schedules that are due, at the leader.
//
// A cold partition wakes for its next run, and its warnings come from the stored records. The program embeds its own
// time zone database, because Go's copy is older and has no version.
func (p *Partition) fire(ctx context.Context) {
	p.timers.firing.Lock()
	defer p.timers.firing.Unlock()
	p.fireLocked(ctx)
}

// fireAll fires everything that is due, also what would wait for its next try.
func (p *Partition) fireAll() {
	p.timers.firing.Lock()
	defer p.timers.firing.Unlock()
	p.timers.hurry()
	for more := true; more; {
		ctx, cancel := context.WithTimeout(context.Background(), proposeTimeout)
		more = p.fireLocked(ctx)
		cancel()
	}
}

// fireLocked says whether more schedules are due at once.
func (p *Partition) fireLocked(ctx context.Context) (more bool) {
	now := p.raft.Wall()
	if now == 0 || !p.loadTimers(now) { // A host whose clock is refused has no time.
		return false
	}
	round := p.timers.due(now, firingsAtOnce)
	if len(round) == 0 {
		return false
	}
	var firing sync.WaitGroup
	for i := range round {
		firing.Go(func() { p.fireOne(ctx, &round[i], now) })
	}
	firing.Wait()
	p.timers.put(round, now)
	next := p.timers.nextDue()
	return next != 0 && next <= now
}

// loadTimers returns false if the timers are not current. The queue of a restore fires only once it has its tenant.
func (p *Partition) loadTimers(now queue.Stamp) bool {
	if p.timers.current.Swap(true) {
		return true
	}
	list, err := p.reader.Schedules("", queue.MaxSchedules)
	if q, ok := p.fleet.View().QueueOfShard(p.shard); err != nil ||
		len(list) > 0 && (!ok || q.Tenant == catalog.StagingTenant) {
		p.timers.current.Store(false)
		return false
	}
	p.timers.load(list, now)
	return true
}

// fireOne proposes the first times of a schedule that are due, and notes in t how it goes on.
func (p *Partition) fireOne(ctx context.Context, t *timer, now queue.Stamp) {
	s, _, err := p.reader.Schedule(t.name)
	if err != nil || s.Version != t.version {
		t.due = now + refireMs // The timers are loaded anew before.
		return
	}
	t.table = t.table.Since(int64(s.WallAt), int64(s.Wall))
	times, superseded := dueTimes(t.table, &s, now)
	most := timesAtOnce
	if t.refused() {
		most = 1
	} else if first := t.table.Next(int64(s.After)); first <= int64(now/1000) &&
		!slices.Contains(times, first) && !slices.Contains(superseded, first) {
		p.log.Warn("a schedule has missed runs, and its policy skips them", event.Is("schedule-missed"),
			zap.String("schedule", s.Name), zap.Time("first", time.Unix(first, 0).UTC()))
	}
	if t.after = s.After; len(times) == 0 {
		t.goOn(max(s.After, uint64(now/1000)))
		return
	}
	times = withOneOffset(t.table, times[:min(len(times), most)])
	r := firingOf(&s, times)
	if p.reader.Meta().FormatLevel >= queue.LevelKeep {
		r.Publish.Firing = &queue.Firing{
			After: s.After, Wall: uint64(t.table.Wall(times[0])), Superseded: uint32(len(superseded)),
		}
	}
	switch err := p.publishTimes(ctx, r); {
	case code.Is(err, code.MutationFenced): // The next round reads the changed record.
		t.due = now + refireMs
	case err != nil:
		p.metrics.firings.WithLabelValues(firingRefused).Inc()
		t.refuse(err, now)
		t.due = now + refireMs
	default:
		p.metrics.firings.WithLabelValues(firingSkipped).Add(float64(len(superseded)))
		t.after = uint64(times[len(times)-1])
		t.goOn(t.after)
	}
}

// withOneOffset returns the times before the zone's next clock change.
func withOneOffset(table *timetable.Timetable, times []int64) []int64 {
	first := table.Wall(times[0])
	for i, at := range times {
		if first != 0 && table.Wall(at)-at != first-times[0] {
			return times[:i]
		}
	}
	return times
}

// publishTimes returns nil if the schedule's record has passed the times.
func (p *Partition) publishTimes(ctx context.Context, firing api.Publish) error {
	if err := p.quotas.AdmitFiring(ctx, p.shard, len(firing.Publish.Messages)); err != nil {
		return err
	}
	reply, err := p.Publish(ctx, firing)
	for _, r := range reply.Result.Messages {
		switch {
		case r.Duplicate:
		case r.Code == code.OK:
			p.metrics.firings.WithLabelValues(firingStored).Inc()
		case r.Code == code.Skipped:
			p.metrics.firings.WithLabelValues(firingSkipped).Inc()
		default:
			return code.New(r.Code, "")
		}
	}
	return err
}

func firingOf(s *queue.Schedule, times []int64) api.Publish {
	r := api.Publish{Publish: queue.Publish{
		Producer: queue.Producer{Kind: queue.ProducerSchedule, ID: s.ID}, ProducerEpoch: s.Version,
	}}
	schedule := api.ProtoSchedule(s)
	for _, at := range times {
		out := schedule.MessageAt(uint64(at) * 1000)
		m := queue.Message{Seq: queue.Seq(at), Key: out.Key, Priority: s.Priority, Body: s.Body}
		for _, h := range out.Headers {
			m.Headers = append(m.Headers, queue.Header{Name: h.Name, Value: h.Value})
		}
		r.Publish.Messages = append(r.Publish.Messages, m)
		r.TTLs = append(r.TTLs, time.Duration(s.TTLMs)*time.Millisecond)
	}
	return r
}

// ScheduleFault says why a schedule has stood still for a minute or more, and what to do; "" if none has, or if another
// host leads.
func (p *Partition) ScheduleFault() string {
	now := p.raft.Wall()
	t, since := p.timers.stuck(now)
	refusedFor := time.Duration(now-min(now, since)) * time.Millisecond
	q, _ := p.named()
	switch {
	case since == 0 || refusedFor < scheduleFaultAfter:
		return ""
	case isAhead(t.after, now):
		return api.ScheduleAhead(q.Tenant, q.Name, t.name)
	}
	return fmt.Sprintf("schedule %s has been refused for %v with %s: %s", t.name, refusedFor.Round(time.Second),
		t.refusal.GetName(), t.refusal.GetText())
}
