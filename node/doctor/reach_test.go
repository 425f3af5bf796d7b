package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// TestJudgesByWhatRaftReaches has two full hosts and a witness. Host 1 is the last leader that the replicas know.
func TestJudgesByWhatRaftReaches(t *testing.T) {
	type cuts = map[uint64][]uint64
	for name, tc := range map[string]struct {
		raft, peer cuts // by receiver
		silent     []uint64
		state      uint32
		stale      bool
		want       []string // the rows of the checks ports, leader and next-loss
	}{
		"whole": {},
		"the witness listens elsewhere": {raft: cuts{3: {1, 2}}, want: []string{
			"host 3 .* witness host has no vote.* hosts 1, 2 do not arrive at its raft port.*listen.raft",
			"if host 1 stops.* 1 of its 3 voters", "if host 2 stops.* 1 of its 3 voters"}},
		"the witness is cut off both ways": {raft: cuts{1: {3}, 2: {3}, 3: {1, 2}}, want: []string{
			"host 3 .* has no vote", "if host 1 stops", "if host 2 stops"}},
		"nothing leaves the witness": {raft: cuts{1: {3}, 2: {3}}, want: []string{
			"host 3 .* has no vote.* raft port of hosts 1, 2", "if host 1 stops", "if host 2 stops"}},
		"one link is cut one way": {raft: cuts{2: {3}}, want: []string{
			"host 2 . Raft messages of host 3 do not arrive", "if host 1 stops"}},
		"a peer port is cut": {peer: cuts{2: {1, 3}}, want: []string{"host 2 .* hosts 1, 3 .*listen.peer"}},
		"the two that run are cut apart": {raft: cuts{3: {1}}, silent: []uint64{2}, want: []string{
			"host 3 .* has no vote", "no leader, because Raft does not link a majority", "host 1 stops", "host 3 stops"}},
		"the leader is silent": {silent: []uint64{1}, state: stateElecting, want: []string{
			"although a majority of its hosts runs.*bring back host 1$", "host 2 stops", "host 3 stops"}},
		"the leader sleeps alone": {silent: []uint64{2, 3}, want: []string{
			`bring back a majority of its hosts \(silent: hosts 2, 3\)`, "host 1 stops"}},
		"the leader serves nothing": {state: stateElecting, want: []string{"although a majority.*tierq events"}},
		"no quorum has answered":    {stale: true, want: []string{"leader . warn .* may be out of date"}},
	} {
		t.Run(name, func(t *testing.T) {
			st := &tierqv1.FleetStatusResponse{CatalogLeaderHost: 1}
			p := &tierqv1.Partition{LeaderHost: 1, DataCopies: 2, QuorumState: tc.state, Stale: tc.stale}
			for i, role := range []string{"full", "full", "witness"} {
				id := uint64(i + 1)
				st.Hosts = append(st.Hosts, &tierqv1.Host{
					Id: id, Role: role, Alive: !slices.Contains(tc.silent, id),
					RaftCutFrom: tc.raft[id], PeerCutFrom: tc.peer[id],
				})
				p.Replicas = append(p.Replicas, &tierqv1.Replica{Host: id, Role: role})
			}
			q := &tierqv1.Queue{Name: "q", Replicas: 2, Partitions: []*tierqv1.Partition{p}}
			e := new(Examination)
			e.Fleet(st)
			e.Queue("", q, nil)
			e.NextLoss("", q)
			got := slices.DeleteFunc(rows(e), func(row string) bool {
				return !slices.Contains([]string{"ports", "leader", "next-loss"}, strings.Fields(row)[0])
			})
			require.Len(t, got, len(tc.want), strings.Join(got, "\n"))
			for i, want := range tc.want {
				require.Regexp(t, want, got[i])
			}
		})
	}
}

func TestCatalogAdviceFitsTheHosts(t *testing.T) {
	for want, alive := range map[string][3]bool{
		`majority of its hosts \(silent: hosts 1, 3\)`: {false, true, false},
		"although most hosts run.*bring back host 1$":  {false, true, true},
	} {
		st := &tierqv1.FleetStatusResponse{CatalogLeaderHost: 1}
		for i, alive := range alive {
			st.Hosts = append(st.Hosts, &tierqv1.Host{Id: uint64(i + 1), Alive: alive})
		}
		e := new(Examination)
		e.Fleet(st)
		require.Regexp(t, "^catalog . fail .*"+want, rows(e)[len(rows(e))-1])
	}
}

func TestEveryMoveMakesASentence(t *testing.T) {
	for want, m := range map[string]*tierqv1.ReplicaMove{
		"the replica on host 2 is to be rebuilt, and is rebuilt there: removes its data": {
			FromHost: 2, ToHost: 2, Step: "wipe", Why: "rebuild"},
		"the replica on host 2 is to move and cannot be replaced now: no host": {
			FromHost: 2, Step: "blocked", Why: "balance", Reason: "no host"},
		"its voters cannot be changed now: no host": {Step: "blocked", Why: "voters", Reason: "no host"},
	} {
		require.Equal(t, want, moveText(m))
	}
}
