package scenario

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/health"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

func TestPlacement(t *testing.T) { walk(t, "testdata/placement") }
func TestStandings(t *testing.T) { walk(t, "testdata/standings") }
func TestMoves(t *testing.T)     { walk(t, "testdata/moves") }

func TestLayouts(t *testing.T) { walk(t, "testdata/layouts") }
func TestRepairs(t *testing.T) { walk(t, "testdata/repairs") }

func walk(t *testing.T, dir string) {
	datadriven.Walk(t, dir, func(t *testing.T, path string) {
		w := &world{t: t}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			do, ok := directives[d.Cmd]
			require.True(t, ok, "%s: unknown directive %q", d.Pos, d.Cmd)
			w.out.Reset()
			do(w, args{t, d})
			w.settle()
			return cmp.Or(w.out.String(), "ok")
		})
	})
}

type args struct {
	t *testing.T
	*datadriven.TestData
}

func (a args) number(key string, otherwise uint64) uint64 {
	a.MaybeScanArgs(a.t, key, &otherwise)
	return otherwise
}

func (a args) text(key string) (s string) {
	a.ScanArgs(a.t, key, &s)
	return s
}

func (a args) host() uint64             { return a.number("host", 0) }
func (a args) shard() uint64            { return a.number("shard", catalog.FirstQueueShard) }
func (a args) replica() queue.ReplicaID { return queue.ReplicaID(a.number("replica", 0)) }

// directives are the commands of a scenario file. The default of shard= is the first queue's shard.
var directives = map[string]func(*world, args){
	// What the operator does.
	"fleet":  (*world).form,   // full=N [witnesses=N] [domains=(NAME,...)] [repair-after=SECONDS]
	"join":   (*world).join,   // role=full|witness [domain=NAME]
	"create": (*world).create, // replicas=N [witnesses=N] [partitions=N]
	"drain": func(w *world, a args) { // host=N [cancel]
		w.command(&catalog.DrainHost{HostID: a.host(), Cancel: a.HasArg("cancel")})
	},
	"give-up": func(w *world, a args) { w.command(&catalog.RemoveHost{HostID: a.host(), Lost: true}) }, // host=N
	"rebuild": func(w *world, a args) { // host=N
		w.refusal(w.leader(catalog.ShardID).planner.Rebuild(w.t.Context(), a.shard(), a.host()))
	},
	"layout": func(w *world, a args) { // replicas=N [witnesses=N] [queue=ID] | cancel
		l := catalog.Layout{Replicas: uint32(a.number("replicas", 0)), Witnesses: uint32(a.number("witnesses", 0))}
		if a.HasArg("cancel") {
			w.command(&catalog.CancelLayout{QueueID: a.number("queue", 0)})
		} else {
			w.command(&catalog.SetLayout{QueueID: a.number("queue", 0), Layout: l})
		}
	},
	"standby":   func(w *world, a args) { w.command(&catalog.SetStandby{HostID: a.host(), Standby: true}) }, // host=N
	"rebalance": func(w *world, _ args) { w.sayPlan(w.leader(catalog.ShardID).planner.Rebalancing(w.view)) },
	"pause-repair": func(w *world, a args) { // host=N seconds=N
		until := uint64(w.now.Milliseconds()) + 1000*a.number("seconds", 0)
		w.command(&catalog.PauseRepair{HostID: a.host(), UntilMs: until})
	},

	// What happens to the fleet.
	"down": func(w *world, a args) { w.host(a.host()).down, w.host(a.host()).downAt = true, w.now }, // host=N
	"up":   func(w *world, a args) { w.host(a.host()).down = false },                                // host=N
	"hang": func(w *world, a args) { // host=N [end]
		w.host(a.host()).hangs, w.host(a.host()).hangsAt = !a.HasArg("end"), w.now
	},
	"cut": func(w *world, a args) { // from=N to=N port=raft|peer
		w.cut = append(w.cut, health.Link{From: a.number("from", 0), To: a.number("to", 0), Port: a.text("port")})
	},
	"deaf": func(w *world, a args) { w.unheard[[2]uint64{a.host(), a.number("to", 0)}] = w.now }, // host=N to=N
	"mend": func(w *world, _ args) { w.cut = nil; clear(w.unheard) },
	"wait": func(w *world, a args) { w.wait(time.Duration(a.number("seconds", 0)) * time.Second) }, // seconds=N
	"disk": func(w *world, a args) { // host=N [spare-mib=N] [low]
		w.host(a.host()).spare, w.host(a.host()).low = a.number("spare-mib", 1<<20)<<20, a.HasArg("low")
	},
	"keep-homes": func(w *world, a args) { w.host(a.host()).keepsHomes = true },                   // host=N
	"store":      func(w *world, a args) { w.shards[a.shard()].bytes = a.number("mib", 0) << 20 }, // mib=N
	"lead":       func(w *world, a args) { w.shards[a.shard()].leader = a.replica() },             // replica=N
	"lag": func(w *world, a args) { // replica=N entries=N
		w.shards[a.shard()].lag[a.replica()] = a.number("entries", 0)
	},
	"mark": (*world).mark, // replica=N [quarantined [heal] | disputed serving=N | unproven index=N | damaged]
	"run": func(w *world, a args) { // [crashing]
		w.crashing, w.crashed = a.HasArg("crashing"), map[catalog.MoveReport]bool{}
		w.run()
		w.sayAborts()
	},
	"start": func(w *world, _ args) { // The due moves begin, and take no step.
		require.NoError(w.t, w.leader(catalog.ShardID).planner.Plan(w.t.Context()))
	},
	"rounds": func(w *world, a args) { // n=N
		for range a.number("n", 1) {
			w.round()
		}
	},

	// What the hosts make of it.
	"repairs": (*world).sayRepairs,
	"show":    func(w *world, a args) { w.show(a.shard()) },
	"plan":    func(w *world, _ args) { w.sayPlan(w.leader(catalog.ShardID).planner.Planned()) },
	"moves":   (*world).sayMoves,
	"hosts":   (*world).sayHosts, // at=N
	"serving": (*world).serving,
}

func (w *world) form(a args) {
	var domains []string
	a.MaybeScanArgs(a.t, "domains", &domains)
	w.begin(a.number("full", 0), a.number("witnesses", 0), domains)
	w.repairAfter = time.Duration(a.number("repair-after", 0)) * time.Second
	w.wait(min(w.repairAfter, 10*silence))
}

func (w *world) begin(full, witnesses uint64, domains []string) {
	*w = world{
		t: w.t, now: time.Hour, state: catalog.NewState(), shards: map[uint64]*shard{},
		unheard: map[[2]uint64]time.Duration{},
	}
	domains = append(domains, make([]string, full+witnesses)...)
	members := []catalog.Replica{{ID: 1, HostID: 1}, {ID: 2, HostID: 2}, {ID: 3, HostID: 3}}
	for i := range members {
		members[i].Birth = catalog.BirthInitial
	}
	if full == 2 {
		members[2].Birth = catalog.BirthWitness
	}
	w.mustApply(&catalog.InitFleet{FleetID: catalog.FleetID{1}, Members: members})
	for i := range full + witnesses {
		w.register(i < full, domains[i])
	}
	w.mustApply(&catalog.RaiseLevel{Level: catalog.LevelMessageMoves})
	w.bear(catalog.ShardID)
}

func (w *world) join(a args) {
	var domain string
	a.MaybeScanArgs(a.t, "domain", &domain)
	w.register(a.text("role") == "full", domain)
	w.say("host %d", len(w.hosts))
}

func (w *world) register(full bool, domain string) {
	id := uint64(len(w.hosts) + 1)
	w.hosts = append(w.hosts, newHost(w, id))
	at := func(port int) string { return fmt.Sprintf("host%d:%d", id, port) }
	h := catalog.Host{ID: id, Role: catalog.HostWitness, RaftAddr: at(1), PeerAddr: at(2), Domain: domain}
	if full {
		h.Role, h.ClientAddr = catalog.HostFull, at(3)
	}
	w.mustApply(&catalog.RegisterHost{Host: h})
}

func (w *world) create(a args) {
	c := catalog.CreateQueue{
		OperationID: w.index, Name: fmt.Sprint("q", len(w.shards)),
		Replicas: uint32(a.number("replicas", 0)), Witnesses: uint32(a.number("witnesses", 0)),
	}
	c.Options.Partitions = uint32(a.number("partitions", 1))
	q, err := w.leader(catalog.ShardID).client.CreateQueue(w.t.Context(), c)
	w.refusal(err)
	for _, shard := range q.Shards {
		w.bear(shard)
		w.settle()
		w.show(shard)
	}
}

func (w *world) command(c catalog.Command) {
	_, err := w.Change(w.t.Context(), c)
	w.refusal(err)
}

func (w *world) refusal(err error) {
	if err != nil {
		w.say("%v", err)
	}
}

func (w *world) mark(a args) {
	w.unmark(a.shard(), a.replica())
	s := peer.StandingReport{
		Shard: a.shard(), Replica: uint64(a.replica()), Quarantined: a.HasArg("quarantined"), Heal: a.HasArg("heal"),
		Disputed: a.HasArg("disputed"), Unproven: a.HasArg("unproven"),
		Serving: a.number("serving", 0), Index: a.number("index", 1),
	}
	if s.Quarantined || s.Disputed || s.Unproven {
		w.standings = append(w.standings, s)
	} else if a.HasArg("damaged") {
		w.damaged = append(w.damaged, peer.DamagedReplica{Shard: s.Shard, Replica: s.Replica})
	}
}

// show prints the replicas of a shard, and checks that the catalog and the engine agree on the voters of a calm shard.
func (w *world) show(shard uint64) {
	p, _ := w.view.Placement(shard)
	s, voters := w.shards[shard], map[queue.ReplicaID]uint64{}
	var seats []string
	for _, r := range p.Seats() {
		seat := fmt.Sprintf("%d on host %d", r.ID, r.HostID)
		switch {
		case r.State == catalog.ReplicaLost:
			seat += " (lost)"
		case r.Birth == catalog.BirthWitness:
			seat += " (witness)"
		case r.ID == s.leader:
			seat += " (leads)"
		case !r.Votes():
			seat += " (no vote)"
		}
		seats, voters[r.ID] = append(seats, seat), r.HostID
	}
	w.say("shard %d: %s", shard, strings.Join(seats, ", "))
	if _, moving := w.view.Move(shard); !moving {
		members := maps.Clone(s.members.Full)
		maps.Copy(members, s.members.Witnesses)
		require.Equal(w.t, voters, members)
		require.Empty(w.t, s.members.NonVoting)
	}
}

func (w *world) sayMoves(args) {
	for _, m := range w.view.Moves() {
		step := m.Step.String()
		if reason := w.leader(catalog.ShardID).planner.Blocked(w.view, m); reason != "" {
			step = "blocked: " + reason
		}
		w.say("shard %d: to host %d, %s", m.Shard, w.replica(m.Shard, m.To).HostID, step)
	}
}

func (w *world) sayPlan(plan []catalog.Planned) {
	for _, m := range plan {
		to := fmt.Sprint("to host ", m.ToHost)
		if !m.Possible() {
			to = "is blocked: " + m.Reason
		} else if m.Narrows {
			to = "leaves"
		}
		if m.From == 0 {
			w.say("shard %d, %s: a voter more %s", m.Shard, m.Why, strings.Replace(to, "to host", "on host", 1))
			continue
		}
		w.say("shard %d, %s: replica %d on host %d %s", m.Shard, m.Why, m.From, m.FromHost, to)
	}
}

func (w *world) sayRepairs(args) {
	pl := w.leader(catalog.ShardID).planner
	for _, r := range pl.Repairs(w.view, pl.Planned()) {
		w.say("%s", strings.TrimSpace(fmt.Sprintf("host %d: %s, in %v, %d replicas. %s",
			r.HostID, r.State, r.In, r.Replicas, r.Reason)))
	}
}

func (w *world) sayAborts() {
	for _, h := range w.hosts {
		for _, e := range h.events.TakeAll() {
			if fields := e.ContextMap(); e.Message == "move given up" {
				w.say("shard %d: the move was given up: %s", fields["shard"], fields["because"])
			} else if name, _ := fields["event"].(string); strings.HasPrefix(name, "repair-") {
				w.say("event %s of host %d", name, fields["of"])
			}
		}
	}
}

func (w *world) sayHosts(a args) {
	r := w.host(a.number("at", 1)).roster
	var reachable, receivers []uint64
	for _, h := range w.view.Hosts() {
		if r.Reachable(h.ID) {
			reachable = append(reachable, h.ID)
		}
		if h.Role == catalog.HostFull && r.MayReceive(h.ID) {
			receivers = append(receivers, h.ID)
		}
	}
	w.say("down %v, reachable %v, may get a full replica %v", r.DownHosts(), reachable, receivers)
	if to, ok := r.Detour(a.shard()); ok {
		w.say("calls for shard %d go to host %d", a.shard(), to)
	}
}

// serving prints who serves a shard. All live hosts must give the same answer.
func (w *world) serving(a args) {
	var answers []string
	p, _ := w.view.Placement(a.shard())
	for _, h := range slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.down }) {
		var serves, withheld []queue.ReplicaID
		for _, r := range p.Seats() {
			switch _, runs := w.running(r.HostID, p.Shard); {
			case !runs || r.Birth == catalog.BirthWitness || !r.Votes():
			case h.standings.Withheld(p.Shard, r.HostID):
				withheld = append(withheld, r.ID)
			default:
				serves = append(serves, r.ID)
			}
		}
		answers = append(answers,
			fmt.Sprintf("serving %v, withheld %v, halted %t", serves, withheld, h.standings.Halted(p.Shard)))
	}
	require.Len(w.t, slices.Compact(slices.Clone(answers)), 1, "%s: the hosts disagree: %q", a.Pos, answers)
	w.say("%s", answers[0])
}
