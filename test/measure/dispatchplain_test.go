//go:build linux

package measure

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// plainQueue is a backlog for groups without limits.
type plainQueue struct {
	name    string
	spec    client.QueueSpec
	message func(i int) client.Message
}

func ofAThousandKeys(i int) client.Message { return client.Message{Key: fmt.Append(nil, i%1000)} }

var plainQueues = []plainQueue{
	{"no-keys", client.QueueSpec{}, func(int) client.Message { return client.Message{} }},
	{"keys", client.QueueSpec{}, ofAThousandKeys},
	{"key-order", client.QueueSpec{KeyOrder: true}, ofAThousandKeys},
}

// Groups without limits drain the same backlogs in a fleet of this program and in one of the release. The median of
// the ratios counts. Each round has new fleets, because two fleets of one program can differ by 6 % for minutes.
func TestDispatchWithoutLimits(t *testing.T) {
	if *dispatchBacklog == 0 || rig.Flags.Release == "" {
		t.Skip("a measurement: run `make measure NAME=bench-dispatch`")
	}
	const rounds = 7
	ratios := map[string][]float64{}
	for round := range rounds {
		t.Run(fmt.Sprint("round ", round), func(t *testing.T) {
			now, old := newDispatchFleet(t), newReleaseFleet(t)
			for _, q := range plainQueues {
				ratios[q.name] = append(ratios[q.name], q.compare(now, old, round)...)
			}
		})
	}
	require.False(t, t.Failed())
	for _, q := range plainQueues {
		all := slices.Sorted(slices.Values(ratios[q.name]))
		t.Logf("%s: %.2f x the release (target: 0.95); half of the %d turns were between %.2f and %.2f",
			q.name, all[len(all)/2], len(all), all[len(all)/4], all[len(all)*3/4])
	}
}

func newReleaseFleet(t *testing.T) dispatchFleet {
	f := rig.LayFleet(t, 2, 1)
	for _, h := range f.Hosts {
		h.Program = rig.Flags.Release
	}
	f.StartAll()
	return dispatchFleet{f, f.Client(client.Options{})}
}

// compare returns the rate of one fleet over that of the other, for each turn. The turns are short and the fleets
// take turns at going first, because the machine's speed drifts.
func (q plainQueue) compare(now, old dispatchFleet, round int) (ratios []float64) {
	const turns = 5
	fleets, n := [...]dispatchFleet{now, old}, *dispatchBacklog/25
	for _, f := range fleets {
		f.create(q.name, q.spec, client.GroupSpec{}) // This group keeps the backlog.
		f.fill(q.name, n, q.message)
		f.AwaitTwoCopies(q.name)
	}
	for turn := range turns {
		var rates [len(fleets)]float64
		for step := range fleets {
			i := (round + turn + step) % len(fleets)
			f, group := fleets[i], fmt.Sprint("g", turn)
			f.group(q.name, group, client.GroupSpec{})
			_, err := f.c.MoveGroup(f.T.Context(), q.name, group, f.LeaderHost(q.name).ID)
			require.NoError(f.T, err)
			rates[i], _ = f.drain(q.name, group, n)
		}
		ratios = append(ratios, rates[0]/rates[1])
	}
	return ratios
}
