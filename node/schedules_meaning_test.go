package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func TestSchedulesKeepTheirMeaning(t *testing.T) {
	testtier.Integration(t, "runs two fleets, and restores a backup")
	run := coldCases(t)
	run("of an earlier version", withWitness, legacySchedulesKeepTheirTimes)
	run("with other zone data", withWitness, aWallTimeFiresOnce)
}

func legacySchedulesKeepTheirTimes(f *faultFleet) {
	const firstSunday, never = "1 1 1-7 * */7", "0 0 30 2 */7"
	u := f.user(testTenant)
	for name, cron := range map[string]string{"old": firstSunday, "odd": never} {
		f.atSomeHost("a put as in an earlier version", func(ctx context.Context, n *Node) error {
			spec := queue.ScheduleSpec{Timing: queue.Timing{Cron: cron, Zone: "UTC"}}
			_, err := schedules{n}.PutSchedule(ctx, "q", name, spec)
			return err
		})
		put, err := u.c.PutSchedule(f.ctx,
			&tierqv1.PutScheduleRequest{Queue: "q", Name: name, Spec: &tierqv1.ScheduleSpec{Cron: cron}})
		require.NoError(f, err)
		require.False(f, put.Changed)
	}
	require.NoError(f, u.c.DeleteSchedule(f.ctx, "q", "odd"))
	require.ErrorContains(f, u.c.EnsureSchedule(f.ctx, "q", "odd", client.ScheduleSpec{Cron: never}), "never fires")

	for _, name := range []string{"old", "new"} {
		require.NoError(f, u.c.EnsureSchedule(f.ctx, "q", name, client.ScheduleSpec{Cron: firstSunday, Priority: 1}))
		_, err := u.c.PauseSchedule(f.ctx, "q", name)
		require.NoError(f, err)
		_, err = u.c.ResumeSchedule(f.ctx, "q", name)
		require.NoError(f, err)
	}
	f.cools()
	v := f.viewer(f.nodes[0])
	shows(v, v.Overview, &tierqv1.OverviewRequest{}, func(t *assert.CollectT, o *tierqv1.OverviewResponse) {
		require.Contains(t, o.String(), "change the expression to '1 1 1-7 * 0'")
	})

	dir, _ := f.saveAll("")
	f.restoreAs(dir, "q", "copy")
	for name, monthly := range map[string]bool{"old": false, "new": true} {
		s, err := u.c.LookUpSchedule(f.ctx, "copy", name)
		require.NoError(f, err)
		require.Equal(f, monthly, s.NextUnixMs[1]-s.NextUnixMs[0] >= 28*queue.Day, name)
	}
	require.NoError(f, u.c.EnsureSchedule(f.ctx, "copy", "old", client.ScheduleSpec{Cron: "1 1 1-7 * 0"}))
	q, err := u.c.DescribeQueue(f.ctx, "copy")
	require.NoError(f, err)
	require.Empty(f, q.Partitions[0].ScheduleWarnings)
}

func aWallTimeFiresOnce(f *faultFleet) {
	const offset = 9 * time.Hour
	u := f.user(testTenant)
	due := time.Now().Add(70 * time.Second).Truncate(time.Minute)
	wall := due.UTC().Add(offset)
	for _, name := range []string{"early", "usual"} {
		spec := client.ScheduleSpec{Cron: wall.Format("4 15 * * *"), Zone: "Asia/Tokyo"}
		require.NoError(f, u.c.EnsureSchedule(f.ctx, "q", name, spec))
	}
	f.atSomeHost("a leader whose zone is 5 s ahead fires", func(ctx context.Context, n *Node) error {
		part, err := n.fresh(ctx, "q", new(uint32))
		if err != nil {
			return err
		}
		s, _, err := part.State().(partition.State).Schedule("early")
		require.NoError(f, err)
		_, err = part.Publish(ctx, api.Publish{Publish: queue.Publish{
			Producer: queue.Producer{Kind: queue.ProducerSchedule, ID: s.ID}, ProducerEpoch: s.Version,
			Firing:   &queue.Firing{After: s.After, Wall: uint64(wall.Unix())},
			Messages: []queue.Message{{Seq: queue.Seq(due.Unix() - 5), Key: []byte(s.Name)}},
		}})
		return err
	})
	f.eventually("the time has passed", func() bool { return time.Since(due) > 5*time.Second })
	for _, name := range []string{"early", "usual"} {
		f.eventually(name+" has fired once", func() (once bool) {
			f.nodes[0].member.Peek(f.shard, func(part *partition.Partition) {
				s, _, _ := part.State().(partition.State).Schedule(name)
				once = s.Fired == 1 && s.Wall == uint64(wall.Unix())
			})
			return once
		})
	}
}
