package doctor

import (
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestAFailedHandshakeIsNoReasonToStartAHost(t *testing.T) {
	refusal := []*tierqv1.HostWarning{{Kind: WarningHandshake, Detail: "expired", OtherHost: 3}}
	for name, st := range map[string]*tierqv1.FleetStatusResponse{
		"not formed": {},
		"silent": {CatalogLeaderHost: 1, Hosts: []*tierqv1.Host{
			{Id: 1, Alive: true}, {Id: 2, Alive: true}, {Id: 3, Role: "witness"}}},
		"cut": {CatalogLeaderHost: 2, Hosts: []*tierqv1.Host{
			{Id: 1, Alive: true, RaftCutFrom: []uint64{3}}, {Id: 2, Alive: true}, {Id: 3, Alive: true}}},
	} {
		e := new(Examination)
		e.Fleet(st)
		require.NotEmpty(t, e.Findings(), name)
		e.Warnings(1, refusal)
		require.Contains(t, rows(e), "certificates | fail | host 1 | expired", name)
		require.Contains(t, e.Findings()[0].Detail, "TLS handshake", name)
		for _, card := range e.Cards() {
			require.Contains(t, card.Cause.Remedy, "RB-10", name)
		}
	}
}

func TestAWarningOfALaterVersionIsShown(t *testing.T) {
	e := new(Examination)
	e.Warnings(2, []*tierqv1.HostWarning{{Kind: "later", Detail: "100% wrong"}})
	require.Equal(t, []string{"warnings | warn | host 2 | 100% wrong"}, rows(e))
}
