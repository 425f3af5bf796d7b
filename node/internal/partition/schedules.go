package partition

import (
	"context"

	"github.com/tierq/tierq/internal/timetable"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// nextTimes is how many of a schedule's next times an answer has.
const nextTimes = 3

// Schedule is a schedule of a partition as one call has read it, after a barrier. It need not exist. Each change is
// refused with MUTATION_FENCED if the schedule has changed since.
type Schedule struct {
	p    *Partition
	have queue.Schedule // version 0: there is none
}

// Schedule reads a schedule.
func (p *Partition) Schedule(name string) (Schedule, error) {
	have, _, err := p.reader.Schedule(name)
	have.Name = name
	return Schedule{p, have}, p.readFault(err)
}

func (s Schedule) exists() error {
	if s.have.Version != 0 {
		return nil
	}
	q, _ := s.p.named()
	return api.UnknownSchedule(q.Tenant, q.Name, s.have.Name)
}

// Put makes or replaces the schedule. A schedule that exists keeps its pause, and an unchanged expression keeps its
// meaning.
func (s Schedule) Put(ctx context.Context, spec queue.ScheduleSpec) (*tierqv1.PutScheduleResponse, error) {
	out := &tierqv1.PutScheduleResponse{Created: s.have.Version == 0}
	if !out.Created {
		spec.Paused = s.have.Paused
	}
	if spec.Cron == s.have.Cron && (s.have.Crontab || isLegacy(&s.have)) {
		spec.Crontab = s.have.Crontab
	}
	if out.Changed = out.Created || !spec.Equal(&s.have.ScheduleSpec); !out.Changed {
		out.Schedule = s.p.describeSchedule(&s.have)
		return out, nil
	}
	err := s.p.mayFire(&spec)
	if err == nil {
		out.Schedule, err = s.store(ctx, spec, spec.Timing != s.have.Timing)
	}
	return out, err
}

// mayFire refuses a schedule without times, or whose messages the queue would refuse for good.
func (p *Partition) mayFire(spec *queue.ScheduleSpec) error {
	if _, err := timetableOf(&queue.Schedule{ScheduleSpec: *spec}); err != nil {
		return code.New(code.InvalidArgument, "%v", err)
	}
	options, ok := p.fleet.Options(p.shard)
	switch options.EnsureDefaults(); {
	case !ok:
		return code.New(code.UnknownQueue, "")
	case spec.Priority != 0 && options.Ordering == queue.OrderKey:
		return code.New(code.InvalidArgument, "priority: a queue with key order has no priorities: leave it out")
	case len(spec.Body) > int(options.MaxBodyBytes):
		return code.New(code.TooLarge, "body: %d bytes, this queue allows %d: send less, or raise the queue's max "+
			"body bytes", len(spec.Body), options.MaxBodyBytes)
	}
	return nil
}

// Pause pauses or resumes the schedule. A resume also brings back a schedule that is ahead.
func (s Schedule) Pause(ctx context.Context, paused bool) (*tierqv1.Schedule, error) {
	if err := s.exists(); err != nil {
		return nil, err
	}
	spec := s.have.ScheduleSpec
	if spec.Paused == paused && (paused || !isAhead(s.have.After, s.p.raft.Wall())) {
		return s.p.describeSchedule(&s.have), nil
	}
	spec.Paused = paused
	return s.store(ctx, spec, !paused)
}

// isAhead says whether a schedule has fired a time that is far in the future.
func isAhead(after uint64, now queue.Stamp) bool {
	return now != 0 && after > uint64(now/1000)+queue.ScheduleAheadSeconds
}

// Delete deletes the schedule.
func (s Schedule) Delete(ctx context.Context) error {
	if err := s.exists(); err != nil {
		return err
	}
	return s.propose(ctx, nil, false)
}

func (s Schedule) store(ctx context.Context, spec queue.ScheduleSpec, restart bool) (*tierqv1.Schedule, error) {
	level, what := api.LevelOfSchedule(spec.Timing)
	if err := s.p.needLevel(ctx, level, what); err != nil {
		return nil, err
	}
	if err := s.propose(ctx, &spec, restart); err != nil {
		return nil, err
	}
	now, err := s.p.Schedule(s.have.Name)
	if err == nil {
		err = now.exists()
	}
	return s.p.describeSchedule(&now.have), err
}

func (s Schedule) propose(ctx context.Context, spec *queue.ScheduleSpec, restart bool) error {
	if err := s.p.needsSureTime(); err != nil && restart {
		return err
	}
	stamp := s.p.raft.AwaitWall()
	if stamp == 0 && spec != nil { // The schedule would count from 1970.
		return code.New(code.ClockSkew, "")
	}
	_, err := s.p.carried(ctx, &queue.Retention{Stamp: stamp, OperationID: Operation(0),
		Schedule: &queue.ScheduleChange{
			Name: s.have.Name, ExpectedVersion: s.have.Version, Spec: spec, Restart: restart,
		},
	})
	if code.Is(err, code.LimitReached) {
		q, _ := s.p.named()
		return api.TooManySchedules(q.Tenant, q.Name)
	}
	return err
}

// ListSchedules implements api.Schedules, after a barrier.
func (p *Partition) ListSchedules(r *tierqv1.ListSchedulesRequest) (list []*tierqv1.Schedule, _ error) {
	if r.GetName() != "" {
		s, err := p.Schedule(r.GetName())
		if err == nil {
			err = s.exists()
		}
		return []*tierqv1.Schedule{p.describeSchedule(&s.have)}, err
	}
	stored, err := p.reader.Schedules(r.GetAfter(), int(r.GetLimit())+1)
	for i := range stored {
		list = append(list, p.describeSchedule(&stored[i]))
	}
	return list, p.readFault(err)
}

// describeSchedule adds the next times, and what this host knows as the leader.
func (p *Partition) describeSchedule(s *queue.Schedule) *tierqv1.Schedule {
	out, now := api.ProtoSchedule(s), p.raft.Wall()
	q, number := p.named()
	out.Queue, out.Partition, out.Ahead, out.Refusal = q.Name, number, isAhead(s.After, now), p.timers.refusalOf(s)
	table, err := timetableOf(s)
	if s.Paused || err != nil {
		return out
	}
	out.Skipping, _ = p.skipping(s)
	times, _ := dueTimes(table, s, now)
	from := int64(max(s.After, uint64(now/1000)))
	for at := table.Next(from); at != 0 && len(times) < nextTimes; at = table.Next(at) {
		times = append(times, at)
	}
	for _, at := range times[:min(len(times), nextTimes)] {
		out.NextUnixMs = append(out.NextUnixMs, uint64(at)*1000)
	}
	return out
}

func timetableOf(s *queue.Schedule) (*timetable.Timetable, error) {
	build := timetable.NewLegacy
	if s.Crontab {
		build = timetable.New
	}
	table, err := build(s.Cron, s.EverySeconds*1000, s.Zone)
	if err != nil {
		return nil, err
	}
	return table.Since(int64(s.WallAt), int64(s.Wall)), nil
}

// isLegacy says whether an earlier version has stored a schedule, and a crontab would give it other times.
func isLegacy(s *queue.Schedule) bool { return !s.Crontab && timetable.LegacyDiffers(s.Cron, s.Zone) }

// schedulesChanged must not block.
func (p *Partition) schedulesChanged() {
	p.timers.current.Store(false)
	p.review.changes.Add(1)
}

// missedToFire is how many of the newest missed times each policy fires.
var missedToFire = [...]int{queue.MissedLatest: 1, queue.MissedAll: 1000, queue.MissedNone: 0}

// dueTimes returns the times to fire. SkipIfPending would store only the first, so the newest supersedes the others.
func dueTimes(table *timetable.Timetable, s *queue.Schedule, now queue.Stamp) (times, superseded []int64) {
	times = table.Due(int64(s.After), int64(now/1000), missedToFire[s.Missed])
	if last := len(times) - 1; s.SkipIfPending && last > 0 {
		return times[last:], times[:last]
	}
	return times, nil
}
