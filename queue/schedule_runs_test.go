package queue_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

func runOf(name string) queue.Message {
	return queue.Message{Key: []byte(name), Headers: []queue.Header{{Name: "tierq-schedule", Value: []byte(name)}}}
}

func oneAtATime() queue.ScheduleSpec {
	spec := everySecond()
	spec.SkipIfPending = true
	return spec
}

func ackRuns(m *queuetest.Machine, g queue.GroupID, first, last queue.Address) {
	m.Do(&queue.Ack{Stamp: t0, Group: g, Epoch: 1, Ranges: []queue.AddressRange{{First: first, Last: last}}})
}

func TestSkipIfPendingWaitsForEveryRun(t *testing.T) {
	// Each case leaves message 1 pending.
	for name, arrange := range map[string]func(*testing.T, *queuetest.Machine, queue.GroupID){
		"published, and overtaken by many": func(_ *testing.T, m *queuetest.Machine, g queue.GroupID) {
			put(m, t0, runOf("s"))
			for range 100 {
				a := put(m, t0, runOf("s")).Address
				ackRuns(m, g, a, a)
			}
		},
		"redriven": func(t *testing.T, m *queuetest.Machine, g queue.GroupID) {
			put(m, t0, runOf("s"))
			decide(t, m, t0, g, queue.ExpireDead)
			require.Equal(t, []string{"@2"}, fire(m, t0, firing(scheduleOf(t, m), 1)))
			ackRuns(m, g, 2, 2)
			letters, _, err := m.DeadLetters(g, 0, 1, false)
			require.NoError(t, err)
			m.Do(&queue.Expire{Stamp: t0, Group: g, Epoch: 1,
				Entries: []queue.ExpireEntry{{Kind: queue.ExpireRedrive, Address: 1, Change: letters[0].Change}}})
		},
		"returned past a filter": func(t *testing.T, m *queuetest.Machine, g queue.GroupID) {
			require.Equal(t, code.OK, refilter(m, g, ofType("other")))
			info, _ := m.Group(g)
			fire(m, t0, queue.Publish{Only: info.Name, Messages: []queue.Message{runOf("s")}})
		},
		"created again": func(t *testing.T, m *queuetest.Machine, _ queue.GroupID) {
			put(m, t0, runOf("s"), runOf("other"), queue.Message{Key: []byte("s")})
			m.Do(&queue.Retention{Stamp: t0, Schedule: &queue.ScheduleChange{Name: "s", ExpectedVersion: 1}})
			putSchedule(t, m, t0, oneAtATime(), false)
		},
		"parked before the option": func(t *testing.T, m *queuetest.Machine, _ queue.GroupID) {
			putSchedule(t, m, t0, everySecond(), false)
			put(m, t0, runOf("s"))
			m.Do(&queue.Retention{Stamp: t0, Park: []queue.Address{1}})
			putSchedule(t, m, t0, oneAtATime(), false)
		},
	} {
		for _, level := range []uint32{queue.LevelLimits, queue.LevelKeep} {
			t.Run(name, func(t *testing.T) {
				m := shardAt(t, level, queue.QueueOptions{})
				g := subscribe(t, m, t0, "")
				putSchedule(t, m, t0, oneAtATime(), false)
				arrange(t, m, g)
				s := scheduleOf(t, m)
				if level < queue.LevelKeep {
					require.Contains(t, fire(m, t0, firing(s, 2))[0], "@", "an older host applies the same log")
					return
				}
				require.Equal(t, []string{"SKIPPED"}, fire(m, t0, firing(s, 2)))
				run, err := m.PendingRun(&s)
				require.NoError(t, err)
				require.Equal(t, queue.PendingRun{Address: 1, Groups: []queue.GroupID{g}}, run)
				ackRuns(m, g, 1, 1)
				require.Contains(t, fire(m, t0, firing(s, 3))[0], "@")
				require.Zero(t, scheduleOf(t, m).SkippedInRow)
				m.RequireSame()
			})
		}
	}
}

func TestAFiringSeesTheRunsOfItsCommand(t *testing.T) {
	m := shardAt(t, queue.LevelKeep, queue.QueueOptions{})
	s := putSchedule(t, m, t0, oneAtATime(), false)
	words := fire(m, t0, queue.Publish{Messages: slices.Repeat([]queue.Message{runOf("s")}, 100)}, firing(s, 1))
	require.Equal(t, "SKIPPED", words[100])
	require.Len(t, scheduleOf(t, m).OtherRuns, 64)
	m.RequireSame()
}
