//go:build linux

package drill

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/runbook"
)

var outagesFlag = flag.Int("outages", 1, "states that TestFaultOutage picks by the seed; 0: all")

// trouble is a failure or a procedure of the runbook. It calls point in each of its states, and ends by itself.
type trouble struct {
	name, role string
	stage      func(o *outage)
}

func troubles() (all []trouble) {
	for _, role := range []string{"full", "witness"} {
		all = append(all,
			trouble{"killed", role, func(o *outage) { o.during(o.bad.Kill, o.bad.Start) }},
			trouble{"frozen", role, func(o *outage) { o.during(o.bad.Pause, o.bad.Resume) }},
			trouble{"raft-cut", role, func(o *outage) { o.behind(o.raft) }},
			trouble{"peer-cut", role, func(o *outage) { o.behind(o.peer) }},
			trouble{"replaced", role, (*outage).replace},
			trouble{"drained", role, (*outage).drain},
			trouble{"upgraded", role, (*outage).upgrade},
			trouble{"reshaped", role, (*outage).reshape},
			trouble{"repaired", role, (*outage).repair})
	}
	return all
}

// TestFaultOutage runs every row of testdata/outage.txt in each state of trouble, on two full hosts and a witness and
// on a fleet with spare hosts. Each cell succeeds or is refused with a true reason, and the fleet then becomes whole.
func TestFaultOutage(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	type column struct {
		trouble
		full, witnesses int
	}
	var columns []column
	for _, each := range troubles() {
		columns = append(columns, column{each, 2, 1}, column{each, 4, 2})
	}
	var random *rand.Rand
	if *outagesFlag > 0 {
		random = rig.NewRand(t)
		random.Shuffle(len(columns), func(i, j int) { columns[i], columns[j] = columns[j], columns[i] })
		columns = columns[:min(*outagesFlag, len(columns))]
	}
	var total outageCount
	for _, c := range columns {
		t.Run(fmt.Sprintf("%d+%d/%s-%s", c.full, c.witnesses, c.role, c.name), func(t *testing.T) {
			o := newOutage(t, c.full, c.witnesses, c.role, &total)
			o.random = random
			c.stage(o)
			o.becomesWhole()
		})
	}
	t.Logf("%d points, %d cells, %d refused; the slowest took %v: %s",
		total.points, total.cells, total.refused, total.longest.Round(time.Millisecond), total.slowest)
	if rig.Flags.Cooling {
		t.Logf("%d cells have met their story's queue cold", total.cold.Load())
		require.GreaterOrEqual(t, int(total.cold.Load()), total.points)
	}
}

// outageCount is the size of the table that has run.
type outageCount struct {
	mu                     sync.Mutex
	points, cells, refused int
	longest                time.Duration
	slowest                string
	cold                   atomic.Int64 // cells
}

func (c *outageCount) add(cell string, refused bool, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cells++
	if refused {
		c.refused++
	}
	if took > c.longest {
		c.longest, c.slowest = took, cell
	}
}

// outage is one fleet on its way through a trouble.
type outage struct {
	*drilling
	client     *client.Client
	stories    []*outageStory
	bad        *rig.Host
	raft, peer *portGate  // of bad
	random     *rand.Rand // picks one state of a procedure; nil: all
	points     int
	count      *outageCount
}

func newOutage(t *testing.T, full, witnesses int, role string, count *outageCount) *outage {
	o := &outage{stories: readOutageTable(t), count: count, drilling: &drilling{
		t: t, ran: map[string]bool{}, vars: map[string]string{}, bin: t.TempDir(), began: time.Now(),
	}}
	require.NoError(t, os.Symlink(rig.Program(t), filepath.Join(o.bin, "tierq")))
	f := rig.LayFleet(t, full, witnesses)
	o.bad = f.Hosts[slices.IndexFunc(f.Hosts, func(h *rig.Host) bool { return h.Role == role })]
	if name := t.Name(); strings.HasSuffix(name, "-cut") {
		o.raft, o.peer = newPortGate(t, o.bad.Raft), newPortGate(t, o.bad.Peer)
		o.bad.Configure(fmt.Sprintf("listen: {raft: %s, peer: %s}\n", o.raft.bound, o.peer.bound))
	}
	if strings.HasSuffix(t.Name(), "-repaired") {
		f.Other(o.bad).Configure("repair_after: 5s\n")
	}
	f.StartAll()
	o.use(f)
	o.at(o.bad)
	o.client = f.Client(client.Options{})
	for _, story := range o.stories {
		o.set("QUEUE", "old-"+story.name)
		o.must("tierq queue create $QUEUE --partitions 2 --replicas 2 --witnesses 1 && tierq group create $QUEUE g")
	}
	o.becomesWhole()
	return o
}

func (o *outage) must(line string) {
	o.t.Helper()
	r := o.shell(line)
	require.Zero(o.t, r.Exit, "%s\n%s%s", line, r.Stdout, r.Stderr)
}

func (o *outage) during(begin, end func()) {
	begin()
	o.point("the trouble", true)
	end()
}

func (o *outage) behind(g *portGate) { o.during(func() { g.cut.Store(true) }, g.mend) }

func (o *outage) replace() {
	o.wipe(o.bad) // The state until the first step is that of a killed host.
	o.newHost(o.bad.Role)
	if o.bad.Role == "witness" {
		o.follow("RB-6", "replace")
	} else {
		o.follow("RB-9", "join", "lost")
	}
}

func (o *outage) drain() {
	o.newHost(o.bad.Role)
	o.follow("RB-9", "drain")
}

// upgrade restarts a host, since hosts of a release lack rows of the table. TestUpgrade has mixed versions.
func (o *outage) upgrade() {
	o.set("WITNESS_CONFIG", o.bad.Config)
	o.follow("RB-11", map[string]string{"full": "host", "witness": "witness"}[o.bad.Role])
}

var changesTheFleet = regexp.MustCompile(`^(kill |tierq (serve|witness|host (join|drain|remove)) )`)

// follow types blocks of the runbook, and runs the table after each line that changes the fleet.
func (o *outage) follow(id string, blocks ...string) {
	sections := runbook.Read(o.t)
	s := sections[slices.IndexFunc(sections, func(s *runbook.Section) bool { return s.ID == id })]
	o.section = s
	var lines []runbook.Command
	var states []int
	for _, name := range blocks {
		for _, c := range s.Block(o.t, name).Commands {
			if o.bad.Role == "witness" {
				c.Text = strings.Replace(c.Text, "tierq serve ", "tierq witness ", 1)
			}
			if changesTheFleet.MatchString(c.Text) {
				states = append(states, len(lines))
			}
			lines = append(lines, c)
		}
	}
	if o.random != nil {
		states = states[o.random.IntN(len(states)):][:1]
	}
	for i, c := range lines {
		removes := strings.HasPrefix(c.Text, "tierq host remove")
		if removes && o.bad.Running() {
			require.Equal(o.t, rig.ExitRefused, o.bad.EndedBy(func() { o.command(runbook.Block{}, c) }))
		} else {
			o.command(runbook.Block{}, c)
		}
		o.bad.Gone = o.bad.Gone || removes
		if slices.Contains(states, i) {
			o.point(c.Text, !o.bad.Running() && !o.bad.Gone)
		}
	}
	o.use(o.f)
}

// point runs the table, once the other hosts have noticed the trouble.
func (o *outage) point(name string, down bool) {
	o.points++
	o.count.points++
	o.use(o.f)
	healthy := o.f.Other(o.bad)
	rig.Eventually(o.t, rig.ReadyWithin, "the fleet has noticed "+name,
		rig.Sparingly(func() error { return o.noticed(healthy, down) }))
	var told sync.WaitGroup
	defer told.Wait()
	for i, story := range o.stories {
		if i == len(o.stories)-1 {
			told.Wait()
		}
		s := &telling{program: rig.Program(o.t), api: healthy.API, down: down, vars: o.varsOf(story)}
		told.Go(func() {
			for number, row := range story.rows {
				o.letCool(s, number, row)
				if strings.Contains(row.line, "$GOOD") {
					if err := o.pickGood(s.vars); err != nil {
						o.t.Errorf("after %s, before %s: %v", name, row.line, err)
						return
					}
				}
				began := time.Now()
				refused, err := s.cell(row)
				o.count.add(fmt.Sprintf("%s, after %s: %s", o.t.Name(), name, row.line), refused, time.Since(began))
				if err != nil {
					o.t.Errorf("after %s: %v", name, err)
					return // The next rows build on this one.
				}
			}
		})
	}
}

// noticed returns nil once each old partition has a leader, and a host that is down is named by the other hosts and has
// no lead and no home.
func (o *outage) noticed(healthy *rig.Host, down bool) error {
	named := regexp.MustCompile(fmt.Sprintf(`(?m)^%[1]d\s+\w+\s+no\b|host %[1]d\b`, o.bad.ID))
	for _, h := range o.f.Full() {
		if down && h.Running() {
			if r := o.shell("tierq status --addr " + h.API); !named.MatchString(r.Stdout + r.Stderr) {
				return fmt.Errorf("host %d has not noticed: %s%s", h.ID, r.Stdout, r.Stderr)
			}
		}
	}
	for _, story := range o.stories {
		q, err := healthy.Describe("old-" + story.name)
		if err != nil {
			return err
		}
		for _, p := range q.Partitions {
			if p.LeaderHost == 0 || down && p.LeaderHost == o.bad.ID {
				return fmt.Errorf("partition %d of %s has leader %d", p.Number, q.Name, p.LeaderHost)
			}
		}
		for _, g := range q.Groups {
			for i, p := range q.Partitions { // The home of a cold partition is replaced at the next wake.
				if down && !p.Cold && (i >= len(g.Partitions) || g.Partitions[i].HomeHost == o.bad.ID) {
					return fmt.Errorf("group %s of %s has a home at host %d, or none", g.Name, q.Name, o.bad.ID)
				}
			}
		}
	}
	return nil
}

// pickGood sets $GOOD and $SHARD. It keeps $GOOD while that host's replica stays: a change of layout goes on beside the
// stories, and may take the replica away.
func (o *outage) pickGood(vars map[string]string) error {
	ctx, cancel := context.WithTimeout(context.Background(), rig.ReadyWithin)
	defer cancel()
	fleet, err := o.client.ListHosts(ctx)
	if err != nil {
		return err
	}
	q, err := o.client.LocateQueue(ctx, vars["Q"])
	if err != nil {
		return err
	}
	p := q.Partitions[0]
	var good []string
	for _, r := range p.Replicas {
		leaves := slices.ContainsFunc(fleet.Moves, func(m *tierqv1.ReplicaMove) bool {
			return m.Why == "layout" && m.Shard == p.Shard && m.FromHost == r.Host
		})
		if r.Role == "full" && r.Host != o.bad.ID && !leaves {
			good = append(good, fmt.Sprint(r.Host))
		}
	}
	if len(good) == 0 {
		return fmt.Errorf("no full replica stays on a healthy host: %v", q)
	}
	if !slices.Contains(good, vars["GOOD"]) {
		vars["GOOD"] = good[0]
	}
	vars["SHARD"] = fmt.Sprint(p.Shard)
	return nil
}

func (o *outage) varsOf(story *outageStory) map[string]string {
	vars := maps.Clone(o.vars)
	vars["Q"], vars["N"], vars["BAD"] = "old-"+story.name, strconv.Itoa(o.points), fmt.Sprint(o.bad.ID)
	require.NoError(o.t, o.pickGood(vars))

	dir := o.t.TempDir()
	joiner := &rig.Host{Place: rig.Place{ID: uint64(100 + o.points), Dir: filepath.Join(dir, "data"), Admin: "off"}}
	vars["DIR"], vars["JOINER"], vars["JOINER_ID"] = dir, filepath.Join(dir, "joiner.yaml"), fmt.Sprint(joiner.ID)
	config := o.f.YAML(joiner) + fmt.Sprintf("  - {id: %d, role: witness, raft: %s, peer: %s}\n",
		joiner.ID, freeport.For(o.t), freeport.For(o.t))
	definitions := runbook.Expand(
		"queues: [{name: $Q, groups: [{name: g}]}, {name: applied-$N, groups: [{name: g}]}]\n", vars)
	require.NoError(o.t, errors.Join(os.WriteFile(vars["JOINER"], []byte(config), 0o600),
		os.WriteFile(filepath.Join(dir, "definitions.yaml"), []byte(definitions), 0o600)))
	return vars
}

// becomesWhole waits until no trace of the trouble is left, and each queue that was born in it has its message on two
// equal copies.
func (o *outage) becomesWhole() {
	lines := []string{
		"tierq host list  # no row: ALIVE no",
		"tierq host list --moves  # no row: STEP blocked",
		"tierq doctor  # no row: RESULT fail",
		"tierq doctor  # no row: CHECK copies, RESULT warn",
		"tierq doctor  # no row: CHECK next-loss, RESULT warn",
	}
	if o.bad.Gone {
		lines = slices.Insert(lines, 0, "tierq host list  # no row: HOST $HOST")
	}
	for n := 1; n <= o.points; n++ {
		lines = append(lines,
			fmt.Sprintf("tierq leader get born-%d  # every row: QUORUM_STATE healthy", n),
			fmt.Sprintf("tierq shard digest born-%d --wait", n),
			fmt.Sprintf("tierq browse born-%d | grep -w m%d", n, n))
	}
	o.section = &runbook.Section{ID: "the end"}
	for _, line := range lines {
		c, err := runbook.ParseCommand(line)
		require.NoError(o.t, err)
		o.command(runbook.Block{}, c)
	}
}
