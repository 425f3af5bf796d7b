package definitions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// stepper applies definitions of one queue step by step.
type stepper struct {
	*testing.T
	c     *client.Client
	queue string
}

func (s stepper) tryPlan(keys string) (Plan, error) {
	f, err := Parse(fmt.Appendf(nil, "queues: {name: %s, %s}", s.queue, keys))
	require.NoError(s, err)
	return NewPlan(s.Context(), Fleet{Client: func(string) (*client.Client, error) { return s.c, nil }}, f)
}

func (s stepper) plan(keys string) []Change {
	plan, err := s.tryPlan(keys)
	require.NoError(s, err)
	return plan.Changes
}

func (s stepper) run(changes []Change, check func(stepper)) {
	for _, c := range changes {
		require.NoError(s, c.do(s.Context()), c.Subject())
		check(s)
	}
}

func (s stepper) groups() map[string]*tierqv1.Group {
	groups, err := groupsOf(s.Context(), s.c, s.queue)
	require.NoError(s, err)
	return groups
}

// takes reports whether some group in the last partition would get a message of a type.
func (s stepper) takes(kind string) bool {
	for _, g := range s.groups() {
		parts := partsOf(g)
		if parts[len(parts)-1].Config.Filter.Matches(nil, []*tierqv1.Header{{Name: "t", Value: []byte(kind)}}) {
			return true
		}
	}
	return false
}

func takesXYZ(s stepper) {
	require.Equal(s, []bool{true, true, true, false},
		[]bool{s.takes("x"), s.takes("y"), s.takes("z"), s.takes("other")})
}

func filtered(filters ...string) string {
	var groups []string
	for i, filter := range filters {
		groups = append(groups, fmt.Sprintf("{name: g%d, filter: %q}", i, filter))
	}
	return "groups: [" + strings.Join(groups, ", ") + "]"
}

// large returns a filter of which no two fit into one.
func large(kind string) string { return "t=" + kind + "|" + strings.Repeat(kind, 3000) }

func scheduled(kind string) string {
	return filtered("t="+kind) + ", schedules: {name: s, cron: '@yearly', headers: {name: t, value: " + kind + "}}"
}

var changesInSteps = map[string]struct {
	before, after string
	holds         func(stepper)
}{
	"move":     {filtered("t=x|z", "t=y"), filtered("t=x", "t=y|z"), takesXYZ},
	"rotation": {filtered("t=x", "t=y", "t=z"), filtered("t=y", "t=z", "t=x"), takesXYZ},
	"split": {filtered("t=x|y|z"),
		"groups: [{name: g0, filter: t=x}, {name: n, filter: t=y|z, start: latest}]", takesXYZ},
	"large-swap": {filtered("t=x|z", large("y")), filtered("t=y|z", large("x")), takesXYZ},
	"schedule": {scheduled("x"), scheduled("y"), func(s stepper) {
		list, err := s.c.ListSchedules(s.Context(), s.queue)
		require.NoError(s, err)
		require.True(s, s.takes(string(list[0].Spec.Headers[0].Value)))
	}},
	"first-groups": {"partitions: 2", "groups: [{name: a}, {name: b}, {name: c}]", func(s stepper) {
		groups := s.groups()
		for _, g := range groups {
			require.True(s, g.Config.Paused || len(groups) == 3, g.Name)
		}
	}},
	"resumed-group": {"groups: {name: a, paused: true}", "groups: [{name: a, paused: false}, {name: b}]",
		func(s stepper) { require.Contains(s, s.groups(), "b") }},
	"options": {"mode: log, paused: true, max_messages: 5, groups: {name: a}",
		"mode: work, paused: false, max_messages: 9, ttl: 1h, overflow: drop-oldest, groups: {name: b}",
		func(s stepper) {
			q, err := s.c.LookUpQueue(s.Context(), s.queue)
			require.NoError(s, err)
			o := q.Options
			keeps := o.Mode == tierqv1.QueueMode_QUEUE_MODE_LOG && o.Paused && o.TtlMs == 0 && o.Overflow == 0
			require.True(s, o.MaxMessages == 9 && (keeps || s.groups()["b"] != nil), o)
		}},
}

func TestNoStepOfAnApplyLosesOrReleasesAMessage(t *testing.T) {
	fleettest.Run(t, testNoStepOfAnApplyLosesOrReleasesAMessage)
}

func testNoStepOfAnApplyLosesOrReleasesAMessage(t *testing.T) {
	c, unchecked := nodetest.New(t).Client, func(stepper) {}
	for name, change := range changesInSteps {
		t.Run(name, func(t *testing.T) {
			for made, all := 1, 1; made <= all; made++ { // The first apply is interrupted after so many steps.
				s := stepper{t, c, fmt.Sprint(name, made)}
				s.run(s.plan(change.before), unchecked)
				steps := s.plan(change.after)
				all = len(steps)
				s.run(steps[:made], change.holds)
				s.run(s.plan(change.after), change.holds)
				require.Empty(t, s.plan(change.after))
				for _, g := range s.groups() {
					require.False(t, g.Config.Paused || g.Config.RecordAfterMs == waitMark)
				}
			}
		})
	}
	t.Run("widened in one partition", func(t *testing.T) {
		s := stepper{t, c, "uneven"}
		s.run(s.plan("partitions: 2"), unchecked)
		for p, filter := range []string{"t=x|y|z", "t=y"} {
			_, err := c.CreateGroup(t.Context(), &tierqv1.CreateGroupRequest{Queue: s.queue, Name: "g1",
				Partition: new(uint32(p)),
				Config:    &tierqv1.GroupConfig{Filter: &tierqv1.Filter{Text: []string{filter}}}})
			require.NoError(t, err)
		}
		s.run(s.plan(filtered("t=x|z")), takesXYZ)
		s.run(s.plan(filtered("t=y", "t=x|z")), takesXYZ)
	})
	t.Run("no safe order", func(t *testing.T) {
		s := stepper{t, c, "large"}
		s.run(s.plan(filtered(large("x"), large("y"))), unchecked)
		_, err := s.tryPlan(filtered(large("y"), large("x")))
		require.ErrorContains(t, err, "groups[1].filter: the old and the new filter do not fit into one")
	})
	t.Run("latest in a new queue", func(t *testing.T) {
		s := stepper{t, c, "new"}
		s.run(slices.Insert(s.plan("groups: {name: g, start: latest}"), 1, Change{do: func(ctx context.Context) error {
			_, err := c.Publish(ctx, s.queue, client.Message{})
			return err
		}}), unchecked)
		require.EqualValues(t, 1, s.groups()["g"].Unfinished)
	})
}

func TestEveryQueueOptionIsHarmlessOrPostponed(t *testing.T) {
	harmless := strings.Fields("ordering durability strict_sequence max_body_bytes max_delay dedup_window")
	loose := &tierqv1.QueueOptions{
		Mode: tierqv1.QueueMode_QUEUE_MODE_LOG, Paused: true, MaxBytes: 2, MaxMessages: 2, RetainMs: 2,
	}
	tight := &tierqv1.QueueOptions{
		Overflow: tierqv1.Overflow_OVERFLOW_DROP_OLDEST, MaxBytes: 1, MaxMessages: 1, TtlMs: 1, RetainMs: 1,
		RetainBytes: 1, RetainMessages: 1, KeepUnmatchedMs: 1, KeepUnmatchedBytes: 1,
	}
	require.True(t, proto.Equal(loose, lenient(loose, tight)) && proto.Equal(loose, lenient(tight, loose)))
	for _, o := range OptionsOf(loose) {
		require.Equal(t, slices.Contains(harmless, o.Key), o.Text(loose) == o.Text(tight), "add %s to lenient", o.Key)
	}
}

func TestLikelyMistakesInAFileGetANote(t *testing.T) {
	for keys, want := range map[string]string{
		"groups: {name: g, filter: 'type=order.#'}":               `line 2: .* did you mean "type=order\.\*"`,
		"groups: {name: g, filter: [type=a, region=eu]}":          `line 2: .* write \["type=a,region=eu"\]`,
		`groups: {name: g, filter: ["type=a", "region=eu"]}`:      "^$",
		"groups: {name: g, filter: [type=a, type=b]}":             "^$",
		"schedules: {name: s, every: 1d, zone: America/New_York}": "line 2: an interval counts from midnight UTC",
		"schedules: {name: s, cron: '@daily', zone: EST}":         "line 2: .* did you mean America/New_York",
		"schedules: {name: s, cron: '@daily', zone: Etc/GMT+5}":   "line 2: .* is UTC-5",
		"schedules: {name: s, every: 1d}":                         "^$",
	} {
		f, err := Parse([]byte("queues:\n- {name: q, " + keys + "}"))
		require.NoError(t, err)
		require.Regexp(t, want, strings.Join(f.notes, "\n"))
	}
}
