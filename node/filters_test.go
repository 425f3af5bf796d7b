package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func ofType(key string, types ...string) (list []client.Message) {
	for _, name := range types {
		list = append(list, client.Message{
			Key: []byte(key), Body: []byte(name), Headers: []client.Header{{Name: "type", Value: []byte(name)}},
		})
	}
	return list
}

func (f *partitionFleet) sent(queue string, messages ...client.Message) {
	_, err := f.c.Publish(f.ctx, queue, messages...)
	require.NoError(f, err)
}

// sifted waits until the group g has judged all messages.
func (f *partitionFleet) sifted(queue string) (g *tierqv1.Group) {
	require.EventuallyWithT(f, func(c *assert.CollectT) {
		groups, err := f.c.ListGroups(f.ctx, queue)
		require.NoError(c, err)
		g = groups[slices.IndexFunc(groups, func(g *tierqv1.Group) bool { return g.Name == "g" })]
		assert.False(c, g.Sifting)
	}, time.Minute, 10*time.Millisecond)
	return g
}

func testFilterOutlivesOlderPrograms(f *partitionFleet) {
	f.queue("chosen", 2, nil)
	f.ensure("chosen", client.GroupSpec{Filter: []string{"type=a", "type=b*,$key!=k"}})
	f.ensure("chosen", client.GroupSpec{MaxAttempts: 3})
	everywhere := func(partitions int, want ...string) *tierqv1.Group {
		g := f.onlyGroup("chosen", partitions)
		for _, part := range g.Partitions {
			require.Equal(f, want, part.Config.Filter.Lines())
		}
		return g
	}
	g := everywhere(2, "type=a", "type=b*,$key!=k")
	for range 2 { // The second call is a repeat.
		_, err := f.c.ConfigureGroup(f.ctx, "chosen", "g", &tierqv1.GroupConfig{MaxAttempts: 9}, g.ConfigVersion)
		require.NoError(f, err)
	}
	require.NoError(f, f.c.EnsureQueue(f.ctx, "chosen", client.QueueSpec{Partitions: 3}))
	f.grown("chosen", 3)
	g = everywhere(3, "type=a", "type=b*,$key!=k")

	broken := &tierqv1.GroupConfig{Filter: &tierqv1.Filter{Clauses: []*tierqv1.FilterClause{{}}}}
	_, err := f.c.ConfigureGroup(f.ctx, "chosen", "g", broken, g.ConfigVersion)
	require.ErrorContains(f, err, "filter.clauses[0]: 0 terms")
	_, err = f.c.ConfigureGroup(f.ctx, "chosen", "g", &tierqv1.GroupConfig{Filter: &tierqv1.Filter{}}, g.ConfigVersion)
	require.NoError(f, err)
	everywhere(3)
}

// The changes follow each other faster than the housekeeper sifts, and the home changes between them.
func testChangedFiltersHoldForLaterMessages(f *partitionFleet) {
	f.queue("changing", 1, &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY})
	types := []string{"a", "b", "c", "a"}
	for i, name := range types {
		f.ensure("changing", client.GroupSpec{Filter: []string{"type=" + name}, ReplaceFilter: true})
		f.sent("changing", ofType("one key", "a", "b", "c")...)
		_, err := f.c.MoveGroup(f.ctx, "changing", "g", uint64(1+i%2))
		require.NoError(f, err)
	}
	require.Equal(f, "filtered", f.verdict("changing", 11, ""))
	for _, address := range []uint64{1, 5, 9, 10} { // The others block no key.
		d := f.next("changing", "g")
		require.Equal(f, address, d.Address)
		_, err := f.c.Ack(f.ctx, "changing", "g", d.Receipt)
		require.NoError(f, err)
	}
	g := f.sifted("changing")
	require.Equal(f, []uint64{0, 4, 8}, []uint64{g.Unfinished, g.Acked, g.Skipped})
}

func testFiltersWithDelaysAndPriorities(f *partitionFleet) {
	f.queue("mixed", 1, nil)
	f.ensure("mixed", client.GroupSpec{Filter: []string{"type=a"}, Fair: true, Lease: time.Hour})
	messages := ofType("k", "b", "a", "b", "a", "b", "a", "b", "a")
	for i := range 2 {
		messages[2+i].Priority, messages[4+i].Delay, messages[6+i].Delay = 9, time.Millisecond, time.Hour
	}
	f.sent("mixed", messages...)
	var got []uint64
	for range 3 {
		got = append(got, f.next("mixed", "g").Address)
	}
	require.ElementsMatch(f, []uint64{2, 4, 6}, got)
	require.EventuallyWithT(f, func(c *assert.CollectT) {
		a := f.sifted("mixed").Account
		assert.Equal(c, []uint64{0, 3, 1}, []uint64{a.Ready, a.InFlight, a.Delayed})
	}, time.Minute, 10*time.Millisecond)
}

func testDryRunOfAFilter(f *partitionFleet) {
	f.queue("tried", 3, nil)
	for i := range 10 {
		f.sent("tried", ofType(fmt.Sprint(i), "a", "b", "b")...)
	}
	filter, err := tierqv1.ParseFilter("type=a")
	require.NoError(f, err)
	for _, count := range []bool{true, false} {
		var compared, matched, listed uint64
		req := &tierqv1.BrowseRequest{Queue: "tried", Filter: filter, Count: count, Limit: 2}
		for more := true; more; more = req.FromAddress != 0 {
			res, err := f.c.Browse(f.ctx, req)
			require.NoError(f, err)
			compared, matched = compared+res.Count.Compared, matched+res.Count.Matched
			listed += uint64(len(res.Messages))
			req.FromPartition, req.FromAddress = res.NextPartition, res.NextAddress
		}
		require.Equal(f, []uint64{30, 10}, []uint64{compared, matched})
		require.Equal(f, count, listed == 0)
	}
	_, err = f.c.Browse(f.ctx, &tierqv1.BrowseRequest{Queue: "tried", Count: true})
	f.refused(err, code.InvalidArgument)
}

// Filters and schedules through the API, in a tenant.
func TestFiltersAndSchedules(t *testing.T) { fleettest.Run(t, testFiltersAndSchedules) }

func testFiltersAndSchedules(t *testing.T) {
	d, ctx := devFleet(t)
	ctx = inTenant(t, ctx, d.Nodes)
	for name, run := range map[string]func(*partitionFleet){
		"only a call that names a filter changes it": testFilterOutlivesOlderPrograms,
		"a changed filter holds for later messages":  testChangedFiltersHoldForLaterMessages,
		"filters with delays and priorities":         testFiltersWithDelaysAndPriorities,
		"a dry run of a filter":                      testDryRunOfAFilter,
		"schedules in several partitions":            testSchedulesOfSeveralPartitions,
		"schedules that a queue cannot take":         testRefusedSchedules,
	} {
		t.Run(name, func(t *testing.T) {
			f := &partitionFleet{T: t, d: d, ctx: ctx}
			f.c = f.client(client.Options{})
			run(f)
		})
	}
}
