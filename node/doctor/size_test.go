package doctor

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func fleetOfSize(hosts uint64) *tierqv1.FleetStatusResponse {
	st := &tierqv1.FleetStatusResponse{FleetId: "f", Host: 3, CatalogLeaderHost: 3}
	for id := uint64(1); id <= hosts; id++ {
		st.Hosts = append(st.Hosts, &tierqv1.Host{Id: id, Role: "full", Alive: true, Health: tierqv1.HealthHealthy})
	}
	return st
}

func examineFleet(st *tierqv1.FleetStatusResponse) *Examination {
	e := new(Examination)
	e.Fleet(st)
	return e
}

func TestAFleetAboveTheSupportedSizeGetsAWarning(t *testing.T) {
	st := fleetOfSize(SupportedHosts)
	require.Empty(t, examineFleet(st).Findings())

	found := examineFleet(fleetOfSize(SupportedHosts + 1)).Findings()
	require.Len(t, found, 1)
	require.Equal(t, []string{"size", Warn}, []string{found[0].Check, found[0].Result})
	require.Regexp(t, "^it has 51 hosts, and 50 are supported.* several fleets$", found[0].Detail)

	st.UnjoinedHosts = []uint64{51}
	require.True(t, slices.ContainsFunc(examineFleet(st).Findings(), func(f Finding) bool { return f.Check == "size" }))
}

func TestACutBetweenZonesIsOneCause(t *testing.T) {
	st := fleetOfSize(48)
	for _, h := range st.Hosts {
		for _, other := range st.Hosts {
			if h.Id%3+other.Id%3 == 3 {
				h.RaftCutFrom, h.PeerCutFrom = append(h.RaftCutFrom, other.Id), append(h.PeerCutFrom, other.Id)
				h.PeerRelays = append(h.PeerRelays, &tierqv1.PeerRelay{FromHost: other.Id, ViaHost: 3})
			}
		}
	}
	e := examineFleet(st)
	require.Len(t, e.Cards(), 1)
	require.Len(t, e.Findings(), 1+2*32, "the cut, and the two ports of each host beside it")
	require.Regexp(t, `^the links between hosts 1, 4, .*, 46 and hosts 2, 5, .*, 47 are cut`, e.Findings()[0].Detail)

	on := func(hosts ...uint64) (p *tierqv1.Partition) {
		p = &tierqv1.Partition{}
		for _, id := range hosts {
			p.Replicas = append(p.Replicas, &tierqv1.Replica{Host: id, Role: "full"})
		}
		return p
	}
	require.NotZero(t, e.faults.cutAmong(on(46, 47, 48)))
	require.Zero(t, e.faults.cutAmong(on(1, 4, 3)))

	st.Hosts[2].RaftCutFrom = []uint64{6}
	require.Contains(t, examineFleet(st).Findings()[0].Detail, "47, and 1 more, are cut")
}
