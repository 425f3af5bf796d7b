//go:build linux && integration

package fault

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

// object is a JSON object of a request.
type object = map[string]any

var accountStepsFlag = flag.Int("account-steps", 48, "steps of TestFaultGroupAccount")

// states are the figures of a group by the manual's names.
type states struct{ ready, inFlight, retrying, delayed, blocked, dead uint64 }

func statesOf(a *tierqv1.GroupAccount) states {
	return states{a.GetReady(), a.GetInFlight(), a.GetRetrying(), a.GetDelayed(), a.GetBlocked(), a.GetDead()}
}

func (s states) unfinished() uint64 { return s.ready + s.inFlight + s.retrying + s.delayed + s.blocked }

// bookEntry is a message that the group has not finished. Its state is due, held, retrying, delayed or dead.
type bookEntry struct {
	partition           uint32
	address             uint64
	key, state, receipt string
	failures            int
}

// bookkeeper drives the default group of one queue, and keeps its own count.
type bookkeeper struct {
	*rig.Fleet
	c       *client.Client
	rng     *rand.Rand
	queue   string
	keyed   bool
	entries []*bookEntry // in the order of their publishes
	down    *rig.Host
}

const (
	bookGroup    = "$default"
	bookAttempts = 3
)

// A group goes through every state, moves, kills and restarts. After each step the commands, the API, the metrics, the
// console's survey and SQS must show the test's own count. A change of home is never followed by a receive first.
func TestFaultGroupAccount(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f, rng := rig.NewFleet(t, 2, 1), rig.NewRand(t)
	c := f.Client(client.Options{})
	books := []*bookkeeper{
		{Fleet: f, c: c, rng: rng, queue: "keyed", keyed: true}, {Fleet: f, c: c, rng: rng, queue: "plain"},
	}
	books[0].create(2, tierqv1.Ordering_ORDERING_KEY)
	books[1].create(1, tierqv1.Ordering_ORDERING_NONE)
	troubles := []string{"move", "kill", "start", "restart all", "stop", "start"}
	var down *rig.Host
	for step := range *accountStepsFlag {
		what := []string{}
		if step%8 == 7 {
			what = append(what, troubles[step/8%len(troubles)])
			down = causeTrouble(books, what[0], down)
		}
		for _, b := range books {
			if b.down = down; step%8 != 7 {
				what = append(what, b.step(step))
			}
		}
		for _, b := range books {
			rig.Eventually(t, time.Minute, fmt.Sprintf("step %d %v, queue %s", step, what, b.queue),
				rig.Sparingly(b.compare))
		}
		t.Logf("step %d %v: %+v %+v", step, what, books[0].count(), books[1].count())
	}
	t.Run("page", func(t *testing.T) {
		browser.Require(t)
		page := browser.New(t, books[0].up()[0])
		for _, b := range books {
			b.fillStates()
			b.move()
			b.seeIn(page)
		}
	})
}

func (b *bookkeeper) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	b.T.Cleanup(cancel)
	return ctx
}

func (b *bookkeeper) create(partitions uint32, ordering tierqv1.Ordering) {
	_, err := b.c.CreateQueue(b.ctx(), &tierqv1.CreateQueueRequest{
		Name: b.queue, Partitions: partitions, Options: &tierqv1.QueueOptions{Ordering: ordering},
	})
	require.NoError(b.T, err)
	b.CreateGroup(b.c, &tierqv1.CreateGroupRequest{Queue: b.queue, Name: bookGroup, Config: &tierqv1.GroupConfig{
		LeaseMs: 3_600_000, MaxAttempts: bookAttempts, DelaysMs: []uint64{1, 3_600_000}, RecordAfterMs: 100,
	}})
}

func (b *bookkeeper) up() []*rig.Host {
	return slices.DeleteFunc(b.Full(), func(h *rig.Host) bool { return h == b.down })
}

func (b *bookkeeper) count() (s states) {
	taken := map[string]bool{}
	for _, e := range b.entries {
		switch {
		case e.state == "dead":
			s.dead++
			continue
		case e.state == "held":
			s.inFlight++
		case e.state == "retrying":
			s.retrying++
		case e.state == "delayed":
			s.delayed++
		case taken[e.key]:
			s.blocked++
		default:
			s.ready++
		}
		taken[e.key] = b.keyed && e.key != ""
	}
	return s
}

// step makes one change. The step before each trouble brings every state about.
func (b *bookkeeper) step(n int) string {
	if n%8 == 6 {
		b.fillStates()
		return "fill"
	}
	changes := map[string]func() bool{
		"publish": func() bool { return b.publish(fmt.Sprint("k", n/4+b.rng.IntN(3)), 1+b.rng.IntN(3), 0) },
		"keyless": func() bool { return b.publish("", 2, 0) },
		"delay":   func() bool { return b.publish(fmt.Sprint("k", n/4+b.rng.IntN(3)), 1, time.Hour) },
		"receive": func() bool { return b.receive(1 + b.rng.IntN(4)) },
		"redrive": b.redrive, "purge dead": b.purgeDead, "reschedule": b.reschedule, "cancel": b.cancel,
	}
	for _, how := range []string{"ack", "release", "reject", "nack", "nack at once", "run out"} {
		changes[how] = func() bool { return b.settle(b.any("held"), how) }
	}
	for names := slices.Sorted(maps.Keys(changes)); ; {
		if name := names[b.rng.IntN(len(names))]; changes[name]() {
			return name
		}
	}
}

// fillStates adds a message to each state, and proves that ready is what receives get.
func (b *bookkeeper) fillStates() {
	fresh := func() string { return fmt.Sprint("f", b.rng.Uint64()) }
	b.publish(fresh(), 1, time.Hour)
	for range 3 {
		b.publish(fresh(), 2, 0)
	}
	b.receive(int(b.count().ready))
	more, err := b.c.Receive(b.ctx(), b.queue, bookGroup, client.ReceiveOptions{Wait: client.NoWait})
	require.NoError(b.T, err)
	require.Empty(b.T, more, "only ready messages are handed out")
	first := b.entries[len(b.entries)-6:]
	b.settle(first[0], "nack")
	b.settle(first[2], "reject")
	b.publish(fresh(), 1, 0)
}

func (b *bookkeeper) any(state string) *bookEntry {
	in := slices.DeleteFunc(slices.Clone(b.entries), func(e *bookEntry) bool { return e.state != state })
	if len(in) == 0 {
		return nil
	}
	return in[b.rng.IntN(len(in))]
}

func (b *bookkeeper) finish(e *bookEntry) {
	b.entries = slices.DeleteFunc(b.entries, func(other *bookEntry) bool { return other == e })
}

func (b *bookkeeper) publish(key string, n int, delay time.Duration) bool {
	for range n {
		stored, err := b.c.Publish(b.ctx(), b.queue, client.Message{Key: []byte(key), Body: []byte("x"), Delay: delay})
		require.NoError(b.T, err)
		e := &bookEntry{partition: stored[0].Partition, address: stored[0].Address, key: key, state: "due"}
		if delay > 0 {
			e.state = "delayed"
		}
		b.entries = append(b.entries, e)
	}
	return true
}

// receive takes the n ready messages that come first, or all if fewer are ready.
func (b *bookkeeper) receive(n int) bool {
	n = min(n, int(b.count().ready))
	for left, ctx := n, b.ctx(); left > 0; {
		ds, err := b.c.Receive(ctx, b.queue, bookGroup, client.ReceiveOptions{Max: left, Consumer: "stuck"})
		require.NoError(b.T, err)
		for _, d := range ds {
			e := b.entries[slices.IndexFunc(b.entries, func(e *bookEntry) bool {
				return e.partition == d.Partition && e.address == d.Address
			})]
			require.Equal(b.T, "due", e.state)
			e.state, e.receipt, left = "held", d.Receipt, left-1
		}
	}
	return n > 0
}

func (b *bookkeeper) settle(e *bookEntry, how string) bool {
	if e == nil {
		return false
	}
	var settled []client.Settled
	var err error
	fail := func(next string) {
		if e.state, e.failures = next, e.failures+1; e.failures == bookAttempts {
			e.state = "dead"
		}
	}
	switch ctx := b.ctx(); how {
	case "ack":
		settled, err = b.c.Ack(ctx, b.queue, bookGroup, e.receipt)
		b.finish(e)
	case "release":
		settled, err = b.c.Release(ctx, b.queue, bookGroup, e.receipt)
		e.state = "due"
	case "reject":
		settled, err = b.c.Reject(ctx, b.queue, bookGroup, "bad", e.receipt)
		e.state = "dead"
	case "nack":
		settled, err = b.c.Nack(ctx, b.queue, bookGroup, time.Hour, "later", e.receipt)
		fail("retrying")
	case "nack at once":
		settled, err = b.c.Nack(ctx, b.queue, bookGroup, 0, "again", e.receipt)
		fail("due")
	case "run out":
		settled, err = b.c.Extend(ctx, b.queue, bookGroup, 200*time.Millisecond, e.receipt)
		fail([]string{"due", "retrying"}[min(e.failures, 1)])
	}
	require.NoError(b.T, err, how)
	require.Nil(b.T, settled[0].Err, how)
	return true
}

// redrive takes only the last message of a key, because the place of another one is not promised.
func (b *bookkeeper) redrive() bool {
	e := b.any("dead")
	sameKey := func(o *bookEntry) bool { return o != e && o.key == e.key }
	if e == nil || b.keyed && slices.ContainsFunc(b.entries, sameKey) {
		return false
	}
	_, err := b.c.RedriveSelected(b.ctx(), &tierqv1.RedriveDeadLettersRequest{
		Queue: b.queue, Group: bookGroup, Partition: &e.partition, Addresses: []uint64{e.address},
	})
	require.NoError(b.T, err)
	e.state, e.failures = "due", 0
	return true
}

func (b *bookkeeper) purgeDead() bool {
	e := b.any("dead")
	if e != nil {
		_, err := b.c.PurgeSelected(b.ctx(), &tierqv1.PurgeDeadLettersRequest{
			Queue: b.queue, Group: bookGroup, Partition: &e.partition, Addresses: []uint64{e.address},
		})
		require.NoError(b.T, err)
		b.finish(e)
	}
	return e != nil
}

func (b *bookkeeper) reschedule() bool {
	e := b.any("delayed")
	if e != nil {
		_, err := b.c.RescheduleDelayed(b.ctx(), &tierqv1.RescheduleDelayedRequest{
			Queue: b.queue, Partition: &e.partition, Address: e.address, DelayMs: 50,
		})
		require.NoError(b.T, err)
		e.state = "due"
	}
	return e != nil
}

func (b *bookkeeper) cancel() bool {
	e := b.any("delayed")
	if e != nil {
		cancel := &tierqv1.CancelDelayedRequest{Queue: b.queue, Partition: &e.partition, Address: e.address}
		require.NoError(b.T, b.c.CancelDelayed(b.ctx(), cancel))
		b.finish(e)
	}
	return e != nil
}

// homes returns the group in each partition.
func (b *bookkeeper) homes() []*tierqv1.Group {
	groups, err := b.c.ListGroups(b.ctx(), b.queue)
	require.NoError(b.T, err)
	if len(groups[0].Partitions) > 0 {
		return groups[0].Partitions
	}
	return groups
}

// move gives the group another home in each partition, if there is a host for that.
func (b *bookkeeper) move() {
	if b.down != nil {
		return
	}
	for _, g := range b.homes() {
		_, err := b.c.MoveGroup(b.ctx(), b.queue, bookGroup, b.Other(b.Host(g.HomeHost)).ID, g.Partition)
		require.NoError(b.T, err)
	}
}

// causeTrouble returns the host that is down afterwards.
func causeTrouble(books []*bookkeeper, what string, down *rig.Host) *rig.Host {
	f := books[0].Fleet
	for _, b := range books {
		// Younger leases end with their home.
		rig.Eventually(f.T, time.Minute, "the leases are recorded", b.leasesRecorded)
	}
	home := f.Host(books[0].homes()[0].HomeHost)
	switch what {
	case "move":
		books[0].move()
		books[1].move()
	case "kill":
		home.Kill()
		return home
	case "stop":
		home.Stop()
		return home
	case "start":
		down.Start()
	case "restart all":
		for _, h := range f.Hosts {
			h.Kill()
		}
		for _, h := range f.Hosts {
			h.Start()
		}
	}
	f.AwaitReady()
	return nil
}

func (b *bookkeeper) leasesRecorded() error {
	text, err := b.up()[0].Get("/stats?queue=" + b.queue)
	var stats node.QueueStats
	if err == nil {
		err = json.Unmarshal(text, &stats)
	}
	var recorded uint64
	for _, p := range stats.Partitions {
		for _, g := range p.Groups {
			recorded += g.Counters.Leased
		}
	}
	if want := b.count().inFlight; err == nil && recorded != want {
		return fmt.Errorf("%d of %d", recorded, want)
	}
	return err
}

// compare asks the five places at one of the hosts.
func (b *bookkeeper) compare() error {
	up, want := b.up(), b.count()
	at := up[len(b.entries)%len(up)]
	for _, place := range []struct {
		name string
		ask  func(*rig.Host, states) error
	}{
		{"API", b.inAPI}, {"metrics", b.inMetrics}, {"SQS", b.inSQS}, {"console", b.inSurvey},
		{"commands", b.inCommands},
	} {
		if err := place.ask(at, want); err != nil {
			return fmt.Errorf("%s at host %d: %w", place.name, at.ID, err)
		}
	}
	return nil
}

func differ[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: %+v, want %+v", what, got, want)
	}
	return nil
}

func groupDiffers(g *tierqv1.Group, want states) error {
	if err := differ("account", statesOf(g.GetAccount()), want); err != nil {
		return err
	}
	return differ("unfinished, in flight, dead", [3]uint64{g.Unfinished, g.InFlight, g.Dead},
		[3]uint64{want.unfinished(), want.inFlight, want.dead})
}

func (b *bookkeeper) inAPI(at *rig.Host, want states) error {
	calls := rig.NewStubs(b.PlainHTTP(), "http://"+at.API)
	list, err := calls.Group.ListGroups(b.ctx(), connect.NewRequest(&tierqv1.ListGroupsRequest{Queue: b.queue}))
	if err != nil {
		return err
	}
	q, err := calls.Queue.DescribeQueue(b.ctx(), connect.NewRequest(&tierqv1.DescribeQueueRequest{Name: b.queue}))
	if err != nil {
		return err
	}
	if err := groupDiffers(list.Msg.Groups[0], want); err != nil {
		return err
	}
	return groupDiffers(q.Msg.Queue.Groups[0], want)
}

func (b *bookkeeper) inSurvey(at *rig.Host, want states) error {
	monitor := tierqv1connect.NewMonitorServiceClient(b.PlainHTTP(), "http://"+at.API)
	stats, err := monitor.GetQueueStats(b.ctx(), connect.NewRequest(&tierqv1.GetQueueStatsRequest{Queue: b.queue}))
	if err != nil || len(stats.Msg.Groups) == 0 {
		return fmt.Errorf("no groups: %w", err)
	}
	if err := groupDiffers(stats.Msg.Groups[0], want); err != nil {
		return err
	}
	load := stats.Msg.Stats.GetLoad()
	return differ("load", [3]uint64{load.GetWaiting(), load.GetInFlight(), load.GetDead()},
		[3]uint64{want.unfinished(), want.inFlight, want.dead})
}

var groupSeries = regexp.MustCompile(
	`(?m)^tierq_group_(messages|in_flight)\{.*queue="(\w+)"(?:,state="(\w+)")?\} (\d+)$`)

func (b *bookkeeper) inMetrics(_ *rig.Host, want states) error {
	sums := map[string]uint64{}
	for _, h := range b.up() {
		text, err := h.Get("/metrics")
		if err != nil {
			return err
		}
		for _, m := range groupSeries.FindAllStringSubmatch(string(text), -1) {
			if n, _ := strconv.ParseUint(m[4], 10, 64); m[2] == b.queue {
				sums[m[3]] += n
			}
		}
	}
	if err := differ("tierq_group_in_flight", sums[""], want.inFlight); err != nil {
		return err
	}
	got := states{sums["ready"], sums["in_flight"], sums["retrying"], sums["delayed"], sums["blocked"], sums["dead"]}
	return differ("tierq_group_messages", got, want)
}

func (b *bookkeeper) inSQS(at *rig.Host, want states) error {
	var out struct{ Attributes map[string]string }
	in := object{"QueueUrl": b.queue, "AttributeNames": []string{"All"}}
	if err := sqsuser.NewCaller(b.T, at.API, 1).SQS(b.ctx(), "GetQueueAttributes", in, &out); err != nil {
		return err
	}
	const count = "ApproximateNumberOfMessages"
	got := strings.Join([]string{out.Attributes[count], out.Attributes[count+"NotVisible"],
		out.Attributes[count+"Delayed"]}, " ")
	return differ("counts", got, fmt.Sprint(want.ready+want.blocked, want.inFlight+want.retrying, want.delayed))
}

// inCommands sums the rows of each command, and expects an explanation that fits the figures.
func (b *bookkeeper) inCommands(at *rig.Host, want states) error {
	type row struct {
		Ready, Retrying, Delayed, Blocked, Dead uint64
		InFlight                                uint64 `json:"in_flight"`
		InBackoff                               uint64 `json:"in_backoff"`
		Verdict                                 string
	}
	for _, line := range []string{
		"group lag Q --by-partition", "queue list --prefix Q", "group explain Q $default", "group consumers Q $default",
	} {
		args := strings.Fields(strings.Replace(line, "Q", b.queue, 1) + " --json --addr " + at.API)
		r := rig.CLI(b.T, rig.CLITime, nil, args...)
		var rows []row
		if err := json.Unmarshal([]byte("["+strings.Trim(r.Stdout, "[]\n")+"]"), &rows); err != nil || r.Exit != 0 {
			return fmt.Errorf("%s: %s%s", line, r.Stdout, r.Stderr)
		}
		var got states
		for _, x := range rows {
			if x.Verdict != "" {
				x.InBackoff = x.Retrying
			}
			if x.Verdict == "ready" && x.Ready == 0 || x.Verdict == "leased" && x.InFlight == 0 {
				return fmt.Errorf("%s: %s", line, r.Stdout)
			}
			got = states{got.ready + x.Ready, got.inFlight + x.InFlight, got.retrying + x.InBackoff,
				got.delayed + x.Delayed, got.blocked + x.Blocked, got.dead + x.Dead}
		}
		if strings.Contains(line, "consumers") {
			want = states{inFlight: want.inFlight}
		}
		if err := differ(line, got, want); err != nil {
			return err
		}
	}
	return nil
}

// seeIn expects the count on the console's screen of the queue, and the time that a lease of an hour has left.
func (b *bookkeeper) seeIn(page *browser.Browser) {
	want := b.count()
	page.Open("queues/" + b.queue + "?tab=groups")
	for column, n := range map[string]uint64{
		"Backlog": want.unfinished(), "Ready": want.ready, "In flight": want.inFlight, "Retrying": want.retrying,
		"Delayed": want.delayed, "Blocked": want.blocked, "Dead": want.dead,
	} {
		page.SeeCell("Groups", bookGroup, column, strings.TrimPrefix(fmt.Sprint(n), "0"))
	}
	page.SeeFigure("Backlog", fmt.Sprint(want.unfinished()))
	page.SeeFigure("Delayed", fmt.Sprint(want.delayed))
	page.SeeCell("Consumers", "stuck", "In flight", fmt.Sprint(want.inFlight))
	page.See(browser.TableNamed("Consumers"), " min")
}
