package queue_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// second0 is t0 as a time of a schedule.
const second0 = uint64(t0 / 1000)

func everySecond() queue.ScheduleSpec {
	return queue.ScheduleSpec{Timing: queue.Timing{EverySeconds: 1}, Body: []byte("tick")}
}

func scheduleOf(t *testing.T, m *queuetest.Machine) queue.Schedule {
	t.Helper()
	s, _, err := m.Schedule("s")
	require.NoError(t, err)
	return s
}

func putSchedule(t *testing.T, m *queuetest.Machine, at queue.Stamp, spec queue.ScheduleSpec,
	restart bool) queue.Schedule {
	t.Helper()
	change := &queue.ScheduleChange{Name: "s", ExpectedVersion: scheduleOf(t, m).Version, Spec: &spec, Restart: restart}
	require.Equal(t, code.OK, m.Do(&queue.Retention{Stamp: at, Schedule: change}).Code)
	return scheduleOf(t, m)
}

// firing fires so many seconds after t0.
func firing(s queue.Schedule, seconds ...uint64) queue.Publish {
	p := queue.Publish{Producer: queue.Producer{Kind: queue.ProducerSchedule, ID: s.ID}, ProducerEpoch: s.Version}
	for _, n := range seconds {
		p.Messages = append(p.Messages, queue.Message{Seq: queue.Seq(second0 + n), Key: []byte(s.Name), Body: s.Body})
	}
	return p
}

// fire returns a word for each time.
func fire(m *queuetest.Machine, at queue.Stamp, list ...queue.Publish) (words []string) {
	for _, p := range m.Do(&queue.Enqueue{Stamp: at, Publishes: list}).Publishes {
		if p.Code != code.OK {
			words = append(words, p.Code.String())
		}
		for _, r := range p.Messages {
			switch {
			case r.Duplicate:
				words = append(words, "duplicate")
			case r.Code == code.OK:
				words = append(words, r.Address.String())
			default:
				words = append(words, r.Code.String())
			}
		}
	}
	return words
}

func TestTheRecordDecidesWhatHasFired(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	s := putSchedule(t, m, t0, everySecond(), false)
	require.Equal(t, []string{"duplicate", "@1", "duplicate", "@2"}, fire(m, t0, firing(s, 0, 1), firing(s, 1, 2)),
		"a schedule counts from its creation, and two firings of a command see each other")
	for hours := range queue.Stamp(24 * 8) { // Dedup ids and producers are forgotten by now.
		m.Do(&queue.Retention{Stamp: t0 + hours*queue.Hour, PurgeTo: 2})
	}
	m.Do(&queue.Retention{Stamp: m.Meta().Clock, Recover: &queue.Recovery{}})
	require.Equal(t, []string{"duplicate", "@1048579"}, fire(m, m.Meta().Clock, firing(s, 2, 3)))
	s = scheduleOf(t, m)
	require.Equal(t, []uint64{3, second0 + 3, 1048579}, []uint64{s.Fired, s.LastTime, uint64(s.LastAddress)})
	require.Zero(t, m.Meta().Counters.Producers)
	m.RequireSame()
}

func TestAChangeFencesLateFirings(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	first := putSchedule(t, m, t0, everySecond(), false)
	second := putSchedule(t, m, t0+5000, everySecond(), false)
	require.Equal(t, []string{"MUTATION_FENCED", "@1"}, fire(m, t0, firing(first, 1), firing(second, 1)))
	remove := func(version uint64) code.Code {
		return m.Do(&queue.Retention{Stamp: t0,
			Schedule: &queue.ScheduleChange{Name: "s", ExpectedVersion: version}}).Code
	}
	require.Equal(t, code.MutationFenced, remove(first.Version))
	require.Equal(t, code.OK, remove(second.Version))
	require.Equal(t, []string{"MUTATION_FENCED"}, fire(m, t0, firing(second, 2)))

	paused := everySecond()
	paused.Paused = true
	third := putSchedule(t, m, t0, paused, false)
	require.NotEqual(t, first.ID, third.ID)
	require.Equal(t, []string{"MUTATION_FENCED", "MUTATION_FENCED"}, fire(m, t0, firing(first, 2), firing(third, 2)))
	m.RequireSame()
}

func TestARefusedTimeStaysDue(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{MaxBodyBytes: 10, MaxBytes: 12})
	s := putSchedule(t, m, t0, everySecond(), false)
	p := firing(s, 1, 2, 3, 4)
	p.Messages[3].Body = nil
	require.Equal(t, []string{"@1", "@2", "QUEUE_FULL", "QUEUE_FULL"}, fire(m, t0, p), "a later time must not pass")
	m.Do(&queue.Retention{Stamp: t0, PurgeTo: 2})
	require.Equal(t, []string{"duplicate", "duplicate", "@3", "@4"}, fire(m, t0, p))
}

func TestAFiringThatStoresNothingDropsNothing(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{MaxMessages: 2, Overflow: queue.OverflowDropOldest})
	s := putSchedule(t, m, t0, everySecond(), false)
	fire(m, t0, firing(s, 1, 2))
	require.Equal(t, []string{"duplicate", "duplicate"}, fire(m, t0, firing(s, 1, 2)))
	spec := everySecond()
	spec.SkipIfPending = true
	require.Equal(t, []string{"MUTATION_FENCED", "SKIPPED"},
		fire(m, t0, firing(s, 3), firing(putSchedule(t, m, t0, spec, false), 3)))
	require.Zero(t, m.Meta().Counters.Dropped)
}

func TestARestartMovesBackOnlyFromFarAhead(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	fire(m, t0, firing(putSchedule(t, m, t0, everySecond(), false), 100))
	for _, c := range []struct {
		at      queue.Stamp
		restart bool
		want    uint64
	}{{0, false, 100}, {40_000, true, 100}, {39_000, true, 39}, {500_000, false, 39}, {500_000, true, 500}} {
		require.Equal(t, second0+c.want, putSchedule(t, m, t0+c.at, everySecond(), c.restart).After, "%+v", c)
	}
}

func TestSkipIfPending(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	spec := everySecond()
	spec.SkipIfPending = true
	s := putSchedule(t, m, t0, spec, false)
	require.Equal(t, []string{"@1", "SKIPPED"}, fire(m, t0, firing(s, 1, 2)))
	require.Equal(t, []string{"duplicate", "SKIPPED"}, fire(m, t0, firing(s, 2, 3)), "it waits for the first group")
	acks, buries := subscribe(t, m, t0, ""), subscribe(t, m, t0, "")
	subscribe(t, m, t0, ofType("other"))
	m.Do(&queue.Ack{Stamp: t0, Group: acks, Epoch: 1, Ranges: []queue.AddressRange{{First: 1, Last: 1}}})
	require.Equal(t, []string{"SKIPPED"}, fire(m, t0, firing(s, 4)))
	decide(t, m, t0, buries, queue.ExpireDead)
	require.Equal(t, []string{"@2"}, fire(m, t0, firing(s, 5)))
	require.EqualValues(t, 3, scheduleOf(t, m).Skipped)
	m.RequireSame()
}

func TestSchedulesAreBoundedChargedAndImported(t *testing.T) {
	m := shardAt(t, queue.LevelDispatch, queue.QueueOptions{})
	add := func(i int) code.Code {
		change := &queue.ScheduleChange{Name: fmt.Sprintf("s%04d", i), Spec: new(everySecond())}
		return m.Do(&queue.Retention{Stamp: t0, Schedule: change}).Code
	}
	require.Equal(t, code.InvalidArgument, add(0))
	m.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelLimits, Binding: true})
	for i := range queue.MaxSchedules {
		require.Equal(t, code.OK, add(i))
	}
	require.Equal(t, code.LimitReached, add(queue.MaxSchedules))
	require.EqualValues(t, queue.MaxSchedules*(64+4), m.Usage().OverheadBytes)

	to := queuetest.New(t)
	to.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelLimits, Binding: true})
	for _, c := range imports(t, m, 1, 10_000) {
		require.EqualValues(t, queue.LevelLimits, c.Import.Level())
		require.Equal(t, code.OK, to.Do(c).Code)
	}
	list, err := to.Schedules("s0997", 10)
	require.NoError(t, err)
	require.Len(t, list, 2)
	require.Equal(t,
		queue.Schedule{Name: "s0999", ID: 1000, Version: 1000, ScheduleSpec: everySecond(), After: second0},
		list[1])
	to.RequireSame()
}

func TestAFiringStoresItsWallTime(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	s := putSchedule(t, m, t0, everySecond(), false)
	first, stale := firing(s, 1, 2), firing(s, 16)
	first.Firing = &queue.Firing{After: s.After, Wall: 1001}
	stale.Firing = first.Firing
	crontab := queue.ScheduleSpec{Timing: queue.Timing{Cron: "0 0 */2 * 1", Crontab: true}}
	require.Equal(t, code.InvalidArgument, m.Do(&queue.Enqueue{Stamp: t0, Publishes: []queue.Publish{first}}).Code)
	require.Equal(t, code.InvalidArgument,
		m.Do(&queue.Retention{Stamp: t0, Schedule: &queue.ScheduleChange{Name: "c", Spec: &crontab}}).Code)

	m.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelKeep, Binding: true})
	require.Equal(t, []string{"@1", "@2", "MUTATION_FENCED"}, fire(m, t0, first, stale))
	s = putSchedule(t, m, t0+5000, everySecond(), true)
	require.Equal(t, []uint64{1002, second0 + 2}, []uint64{s.Wall, s.WallAt}, "a resume keeps the wall time")
	s = putSchedule(t, m, t0+5000, crontab, true)
	require.Zero(t, s.Wall)

	to, chunks := shardAt(t, queue.LevelKeep, queue.QueueOptions{}), imports(t, m, 1, 10_000)
	for _, c := range chunks {
		require.Equal(t, code.OK, to.Do(c).Code)
	}
	require.EqualValues(t, queue.LevelKeep, (&queue.Import{Pairs: chunks[0].Import.Pairs}).Level())
	require.Equal(t, s, scheduleOf(t, to))
	m.RequireSame()
}
