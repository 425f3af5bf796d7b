package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/queue"
)

// listOf takes a role and a domain for each host, as in "Fa Fa Wc". The domain may be left out.
func listOf(shape string) Config {
	c := Config{Host: 1}
	for i, word := range strings.Fields(shape) {
		at := func(port int) string { return fmt.Sprintf("127.0.0.1:%d", 10000+3*i+port) }
		h := HostConfig{ID: uint64(i + 1), Role: RoleFull, Domain: word[1:], Raft: at(0), Peer: at(1), API: at(2)}
		if word[0] == 'W' {
			h.Role, h.API = RoleWitness, ""
		}
		c.Hosts = append(c.Hosts, h)
	}
	c.EnsureDefaults()
	return c
}

func TestHostsThatHoldNoQueueAreNamedWithTheirDomains(t *testing.T) {
	for shape, want := range map[string]string{
		"Fa Fa Wc": `^hosts: .* can hold no queue.*: "a" has hosts 1, 2; "c" has host 3: `,
		"F F1 W":   `can hold no queue.*"1" has hosts 1, 2`,
		"Fa Fb Fb": `can hold no queue.*"b" has hosts 2, 3`,
	} {
		c := listOf(shape)
		require.NoError(t, c.Validate())
		require.Regexp(t, want, strings.Join(c.Warnings(), "\n"))
	}
}

// The catalog itself is the reference, for all lists of three to five hosts in up to three domains.
func TestPlacementWarningsAgreeWithTheCatalog(t *testing.T) {
	kinds := strings.Fields("Fa Fb Fc Wa Wb Wc")
	var check func(shape string, hosts, from int)
	check = func(shape string, hosts, from int) {
		for i := from; hosts < 5 && i < len(kinds); i++ {
			check(shape+" "+kinds[i], hosts+1, i)
		}
		c := listOf(shape)
		if c.Validate() != nil {
			return
		}
		s := catalog.NewState()
		var first []catalog.Replica
		for id := range uint64(3) {
			first = append(first, catalog.Replica{
				ID: queue.ReplicaID(id + 1), HostID: 100 + id, Birth: catalog.BirthInitial,
			})
		}
		form := &catalog.InitFleet{FleetID: catalog.FleetID{1}, MACKey: [32]byte{1}, Members: first}
		require.Empty(t, s.Apply(1, form).Detail)
		for _, h := range c.Hosts {
			listed := catalog.Host{
				ID: h.ID, Role: catalog.HostFull, RaftAddr: h.Raft, PeerAddr: h.Peer, Domain: h.Domain,
			}
			if h.Role == RoleWitness {
				listed.Role = catalog.HostWitness
			}
			require.Empty(t, s.Apply(1, &catalog.RegisterHost{Host: listed}).Detail)
		}
		v, text := s.Seal(), strings.Join(c.placementWarnings(), "")
		replicas, witnesses := fleet.Layout(v, nil)
		holds := func(replicas, witnesses uint32) bool {
			return v.MayHave(catalog.Layout{Replicas: replicas, Witnesses: witnesses}) == nil
		}
		require.Equal(t, holds(replicas, witnesses), text == "", shape)
		require.Equal(t, !holds(3, 0) && !holds(2, 1), text != "", shape)
	}
	check("", 0, 0)
}

func TestAListThatTheCatalogRefusesIsAnError(t *testing.T) {
	c := listOf("F F W" + strings.Repeat("x", catalog.MaxDomainBytes+1))
	require.ErrorContains(t, c.Validate(), "hosts[2].domain: ")
	c = listOf(strings.Repeat("F ", catalog.MaxHosts+1))
	require.ErrorContains(t, c.Validate(), "hosts: 1025 hosts")
}
