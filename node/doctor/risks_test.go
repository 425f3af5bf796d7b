package doctor

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func strict(q *tierqv1.Queue) *tierqv1.Queue {
	q.Options = &tierqv1.QueueOptions{Durability: tierqv1.Durability_DURABILITY_STRICT}
	return q
}

func TestLosses(t *testing.T) {
	leaderless, joining := on(1, 2, 3), on(1, 4)
	leaderless.LeaderHost, joining.Replicas[1].Role = 0, "non-voting"
	type counts map[uint64][2]uint32 // stopped and read-only, by host
	stops, refuses := [2]uint32{1, 0}, [2]uint32{0, 1}
	for name, c := range map[string]struct {
		silent []uint64
		queue  *tierqv1.Queue
		want   counts
	}{
		"healthy":              {nil, queueOf("q", on(1, 2, 3)), counts{}},
		"a full host is down":  {[]uint64{2}, queueOf("q", on(1, 2, 3)), counts{1: stops, 3: stops}},
		"the witness is down":  {[]uint64{3}, queueOf("q", on(1, 2, 3)), counts{1: stops, 2: stops}},
		"another host is down": {[]uint64{4}, queueOf("q", on(1, 2, 3)), counts{}},
		"one copy":             {nil, queueOf("q", inState(on(2, 1, 3), stateSoft, 1)), counts{2: stops}},
		"one replica":          {nil, queueOf("q", on(4)), counts{4: stops}},
		"one replica, strict":  {nil, strict(queueOf("q", on(4))), counts{4: stops}},
		"a replica joins":      {nil, queueOf("q", joining), counts{1: stops}},
		"strict":               {nil, strict(queueOf("q", on(1, 2, 3))), counts{1: refuses, 2: refuses}},
		"strict, three full":   {nil, strict(queueOf("q", on(1, 2, 4))), counts{}},
		"a queue counts once": {[]uint64{2}, queueOf("q", on(1, 2, 3), on(1, 2, 3), on(4, 2, 3)),
			counts{1: stops, 3: stops, 4: stops}},
		"the worst partition counts": {nil, strict(queueOf("q", on(1, 2, 3), inState(on(1, 2, 3), 0, 1), on(1, 2, 3))),
			counts{1: stops, 2: refuses}},
		"read-only already": {nil, strict(queueOf("q", inState(on(1, 2, 3), stateReadOnly, 1))), counts{1: stops}},
		"read-only, not yet noticed": {[]uint64{2}, strict(queueOf("q", on(1, 2, 3), on(4, 1, 3))),
			counts{1: stops, 3: stops}},
		"a partition has no leader":  {[]uint64{2}, queueOf("q", on(1, 2, 3), leaderless), counts{}},
		"the leader is silent":       {[]uint64{2}, queueOf("q", on(2, 1, 3)), counts{}},
		"no quorum, not yet noticed": {[]uint64{2, 3}, queueOf("q", on(1, 2, 3)), counts{}},
		"quarantined":                {nil, queueOf("q", inState(on(1, 2, 3), stateQuarantined, 1)), counts{}},
		"one replica, down":          {[]uint64{4}, queueOf("q", on(1), on(4)), counts{}},
	} {
		t.Run(name, func(t *testing.T) {
			e := new(Examination)
			e.Fleet(fleetOf(c.silent...))
			e.NextLoss("", c.queue)
			losses, atRisk := e.Losses()
			require.Len(t, losses, 4-len(c.silent))
			got := counts{}
			for _, l := range losses {
				require.Len(t, l.Examples, int(l.Stopped+l.ReadOnly))
				if len(l.Examples) > 0 {
					got[l.Host] = [2]uint32{l.Stopped, l.ReadOnly}
				}
			}
			require.Equal(t, c.want, got)
			require.EqualValues(t, min(1, len(c.want)), atRisk)
		})
	}
}

func TestLossesGiveTheGravestExamples(t *testing.T) {
	e := &Examination{AllTenants: true}
	e.Fleet(fleetOf())
	for i := range 12 {
		e.NextLoss("default", strict(queueOf(fmt.Sprint("q", i), on(1, 2, 3))))
	}
	e.NextLoss("acme", queueOf("alone", on(1)))
	e.NextLoss("acme", queueOf("safe", on(1, 2, 3)))
	losses, atRisk := e.Losses()
	require.EqualValues(t, 13, atRisk)
	first := losses[0]
	require.Equal(t, []uint32{1, 12}, []uint32{first.Stopped, first.ReadOnly})
	require.Len(t, first.Examples, 10)
	require.EqualExportedValues(t, &tierqv1.Finding{
		Subject: "acme/alone", Tenant: "acme", Queue: "alone", Host: 1,
		Detail: "if host 1 stops now, queue alone is unavailable because that host has its only replica",
	}, first.Examples[0])
	require.Equal(t, "q0", first.Examples[1].Subject)
	require.Equal(t, e.Findings()[0].Detail, first.Examples[1].Detail, "the text of the row")
}
