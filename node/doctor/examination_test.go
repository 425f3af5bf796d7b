package doctor

import (
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// rows returns the findings as the command prints them.
func rows(e *Examination) (all []string) {
	for _, f := range e.Findings() {
		all = append(all, fmt.Sprintf("%s | %s | %s | %s", f.Check, f.Result, f.Subject, f.Detail))
	}
	return all
}

func TestWarnsOfUnspecifiedAddresses(t *testing.T) {
	e := new(Examination)
	e.apiAddresses([]*tierqv1.Host{{Id: 1, ApiUnspecified: true}})
	e.hostAddresses([]*tierqv1.FleetHost{{Id: 1, Raft: "0.0.0.0:7189"}})
	require.Empty(t, e.Findings(), "a lone host")

	e.apiAddresses([]*tierqv1.Host{
		{Id: 1, ApiUnspecified: true}, {Id: 2, Api: ":7188"}, {Id: 3, Api: "c:7188"}, {Id: 4}})
	e.hostAddresses([]*tierqv1.FleetHost{{Id: 3, Raft: "c:7189"}, {Id: 4, Peer: "[::]:7190"}})
	require.Len(t, e.Findings(), 3)
	for i, want := range []string{"host 1 .*listen.api", "host 2 .*listen.api", "host 4 .*listen.peer"} {
		assert.Regexp(t, want, rows(e)[i])
	}
}

func TestAdvisesOnOneCopy(t *testing.T) {
	q := &tierqv1.Queue{Name: "q", Replicas: 1, Partitions: []*tierqv1.Partition{
		{LeaderHost: 1, DataCopies: 1, Replicas: []*tierqv1.Replica{{Host: 1, Role: "full"}}},
	}}
	st := &tierqv1.FleetStatusResponse{CatalogLeaderHost: 1}
	for id, want := range []string{"take backups", "let a third host join", "the other hosts hold no copy"} {
		st.Hosts = append(st.Hosts, &tierqv1.Host{Id: uint64(id + 1), Alive: true})
		e := new(Examination)
		e.Fleet(st)
		e.Queue("", q, nil)
		e.NextLoss("", q)
		require.Len(t, e.Findings(), 1)
		require.Regexp(t, `^copies \| warn .*data_copies=1.*`+want, rows(e)[0])
	}
}

func TestTellsOfReplicas(t *testing.T) {
	e := new(Examination)
	e.moves([]*tierqv1.ReplicaMove{
		{Queue: "q", FromHost: 2, ToHost: 4, Step: "add", Why: "draining"}, {Step: "add", ToHost: 4, Why: "voters"}})
	require.Equal(t, map[string]int{"replicas": 1}, maps.Collect(e.Checks()))
	require.Empty(t, e.Findings())
	e.moves([]*tierqv1.ReplicaMove{
		{Queue: "q", FromHost: 2, ToHost: 2, Step: "wipe", Why: "lost"},
		{Tenant: "acme", Queue: "q", Partition: 1, FromHost: 2, ToHost: 4, Step: "catch-up", Why: "damaged"},
		{FromHost: 3, Step: "blocked", Why: "draining", Reason: "let another full host join"},
	})
	require.Equal(t, []string{
		"replicas | warn | q/0 | the replica on host 2 is lost, and is rebuilt there: removes its data",
		"replicas | warn | acme/q/1 | the replica on host 2 is damaged, and is replaced on host 4: catch-up",
		"replicas | warn | (catalog) | the replica on host 3 is to leave its host and cannot be replaced now: " +
			"let another full host join",
	}, rows(e))
}
