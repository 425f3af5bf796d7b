package assign

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

// A scenario file describes a partition, line by line, and `run` lets time pass and prints each decision:
//
//	shard replicas=N [homes=(N,...)] [turn=N]    replica 1 leads; the groups are g0, g1, ...
//	replica id=N [is=FITNESS] [behind=ENTRIES] [stuck] [unsettled] [unknown] [ends] [starved]
//	                                             the whole description of a replica; stuck stops its applied index
//	fail [handovers] [releases]                  these attempts fail from now on
//	move group=N to=N                            the operator's command
//	reelect                                      the leader wins the next term
//	run for=D
//
// The leader applies an entry in each tick. Run with -rewrite after a change of the rules, and read the diff.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var w *world
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "shard":
				w = newWorld(arg[int](t, d, "replicas"), arg[[]int](t, d, "homes"), arg[int](t, d, "turn"))
			case "replica":
				w.describe(t, d)
			case "fail":
				w.handOversFail, w.releasesFail = d.HasArg("handovers"), d.HasArg("releases")
			case "move":
				w.groups[arg[int](t, d, "group")].Home = queue.ReplicaID(arg[int](t, d, "to"))
			case "reelect":
				w.term++
				w.members[w.leader-1].lead.Follow()
			case "run":
				return cmp.Or(w.run(arg[time.Duration](t, d, "for")), "no change")
			default:
				t.Fatalf("%s: unknown directive %q", d.Pos, d.Cmd)
			}
			return ""
		})
	})
}

func arg[T any](t *testing.T, d *datadriven.TestData, key string) (value T) {
	d.MaybeScanArgs(t, key, &value)
	return value
}

const tick = 250 * time.Millisecond

type world struct {
	now          time.Time
	applied      queue.Index
	term         uint64
	leader, turn queue.ReplicaID
	members      []*member
	groups       []queue.GroupInfo

	handOversFail, releasesFail bool
}

type member struct {
	Replica
	behind  queue.Index
	stuck   bool
	lead    Lead
	homes   Homes
	origins Origins
}

func newWorld(replicas int, homes []int, turn int) *world {
	w := &world{now: time.Unix(1000, 0), applied: 10_000, term: 2, leader: 1, turn: queue.ReplicaID(turn)}
	for i := range replicas {
		r := Replica{ID: queue.ReplicaID(i + 1), Fitness: Fit, Settled: true, Known: true}
		w.members = append(w.members, &member{Replica: r})
	}
	for i, home := range homes {
		g := queue.GroupInfo{ID: queue.GroupID(i + 1), Name: fmt.Sprint("g", i), Home: queue.ReplicaID(home)}
		w.groups = append(w.groups, g)
	}
	return w
}

func (w *world) describe(t *testing.T, d *datadriven.TestData) {
	m := w.members[arg[int](t, d, "id")-1]
	for m.Fitness = Lost; m.Fitness.String() != cmp.Or(arg[string](t, d, "is"), "fit"); {
		m.Fitness++
	}
	m.Settled, m.Known, m.Ends = !d.HasArg("unsettled"), !d.HasArg("unknown"), d.HasArg("ends")
	m.Starved = d.HasArg("starved")
	m.behind, m.stuck = queue.Index(arg[int](t, d, "behind")), d.HasArg("stuck")
}

func (w *world) run(d time.Duration) string {
	var out strings.Builder
	for began := w.now; w.now.Before(began.Add(d)); {
		w.now, w.applied = w.now.Add(tick), w.applied+1
		s := Shard{ID: 4, Term: w.term}
		for _, m := range w.members {
			if !m.stuck {
				m.Last, m.Applied = w.applied-m.behind, w.applied-m.behind
			}
			s.Replicas = append(s.Replicas, m.Replica)
		}
		for _, m := range w.members {
			s.Self = m.ID
			w.look(m, s, func(format string, args ...any) {
				fmt.Fprintf(&out, "%v: %s\n", w.now.Sub(began), fmt.Sprintf(format, args...))
			})
		}
	}
	return out.String()
}

func (w *world) look(m *member, s Shard, say func(string, ...any)) {
	carryOut := func(moves []Move, how string) {
		for _, move := range moves {
			say("%s: %d (%v) %s %d", move.Group.Name, move.Group.Home, move.From, how, move.To)
			w.groups[move.Group.ID-1].Home = move.To
		}
	}
	if moves := m.origins.Release(w.now, s, w.groups); !w.releasesFail {
		carryOut(moves, "hands over to")
	}
	if m.ID != w.leader {
		m.lead.Follow()
		m.homes = Homes{}
		return
	}
	carryOut(m.homes.Replace(w.now, s, w.groups), "is replaced by")
	attempt := m.lead.Next(w.now, s, func() queue.ReplicaID { return w.turn })
	if attempt.To == 0 {
		return
	}
	why := map[bool]string{true: "is evicted", false: "has had its turn"}[attempt.Evicts]
	if _, pause := m.lead.Ended(w.now, !w.handOversFail); w.handOversFail {
		say("leader %d %s, and %d does not take over; pause %v", m.ID, why, attempt.To, pause)
		return
	}
	say("leader %d %s, and %d leads", m.ID, why, attempt.To)
	w.leader, w.term = attempt.To, w.term+1
}

func TestHomesAreSpreadOverTheFittest(t *testing.T) {
	homes := func(fitness ...Fitness) (ids []queue.ReplicaID) {
		s := Shard{ID: 4}
		for i, f := range fitness {
			s.Replicas = append(s.Replicas, Replica{ID: queue.ReplicaID(i + 1), Fitness: f, Settled: true})
		}
		for _, name := range strings.Split("abcdefgh", "") {
			require.Equal(t, s.Home(name), s.Home(name))
			ids = append(ids, s.Home(name))
		}
		slices.Sort(ids)
		return slices.Compact(ids)
	}
	require.Equal(t, []queue.ReplicaID{1, 2, 3}, homes(Fit, Fit, Fit))
	require.Equal(t, []queue.ReplicaID{3}, homes(Lost, Missing, Fit))
	require.Equal(t, []queue.ReplicaID{2}, homes(Recovering, Fit, Sick))
	require.Equal(t, []queue.ReplicaID{1, 3}, homes(Sick, Lagging, Sick))
	require.Equal(t, []queue.ReplicaID{0}, homes(Lost, Missing, Lost))
}

func TestOneHandOverAtATime(t *testing.T) {
	s := Shard{Self: 1, Replicas: []Replica{{ID: 1, Fitness: Sick}, {ID: 2, Fitness: Fit, Settled: true, Known: true}}}
	var l Lead
	now := time.Now()
	require.Equal(t, HandOver{To: 2, Evicts: true}, l.Next(now, s, nil))
	require.Zero(t, l.Next(now.Add(time.Minute), s, nil))
	l.Follow()
	require.True(t, l.Busy(), "the outcome is still to come")
}

func TestAHomeIsReplacedOnceASecond(t *testing.T) {
	s := Shard{Self: 1, Replicas: []Replica{{ID: 1, Fitness: Fit, Settled: true}}}
	groups, now := []queue.GroupInfo{{ID: 1, Home: 9}}, time.Now()
	var h Homes
	require.Len(t, h.Replace(now, s, groups), 1, "a replica that is in no placement")
	require.Empty(t, h.Replace(now.Add(replaceEvery-1), s, groups))
	require.Len(t, h.Replace(now.Add(replaceEvery), s, groups), 1)
	require.Empty(t, h.Replace(now.Add(time.Hour), s, nil))
	require.Empty(t, h.replaced)
}

func TestLagIsBounded(t *testing.T) {
	var l Lag
	began := time.Now()
	for i := range 1000 {
		passed := time.Duration(i) * time.Second
		require.Equal(t, passed, l.Take(began.Add(passed), queue.Index(10+i), 5))
	}
	require.Len(t, l.marks, maxMarks)
	require.Zero(t, l.Take(began.Add(time.Hour), 2000, 1500), "it has all that was marked")
}
