package host

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
)

func TestConfigValidate(t *testing.T) {
	good := func() Config {
		c := Config{HostID: 1, DataDir: "d"}
		for i := range uint64(3) {
			c.Hosts = append(c.Hosts, HostSpec{ID: i + 1, Role: catalog.HostFull, RaftAddr: fmt.Sprintf("h%d:1", i), PeerAddr: fmt.Sprintf("h%d:2", i)})
		}
		c.EnsureDefaults()
		return c
	}
	c := good()
	require.NoError(t, c.Validate())
	for want, spoil := range map[string]func(*Config){
		"the data directory is not set":             func(c *Config) { c.DataDir = "" },
		"host 9 is not in the list of hosts":        func(c *Config) { c.HostID = 9 },
		"host 2 is in the list of hosts twice":      func(c *Config) { c.Hosts[2].ID = 2 },
		"neither full nor witness":                  func(c *Config) { c.Hosts[1].Role = 0 },
		"is given to host 1 and to host 2":          func(c *Config) { c.Hosts[1].RaftAddr = c.Hosts[0].PeerAddr },
		`the Raft address "x" is not host:port`:     func(c *Config) { c.Hosts[1].RaftAddr = "x" },
		`the port of the peer address "h:0"`:        func(c *Config) { c.Hosts[1].PeerAddr = "h:0" },
		"the engine's tick 2s":                      func(c *Config) { c.RTT = 2 * time.Second },
		"not at least 5 heartbeats":                 func(c *Config) { c.ElectionTicks = 4 },
		"a fleet needs at least 2 full hosts, the ": func(c *Config) { c.Hosts[1].Role, c.Hosts[2].Role = catalog.HostWitness, catalog.HostWitness },
	} {
		c := good()
		spoil(&c)
		require.ErrorContains(t, c.Validate(), want)
	}
}

func TestCatalogMembers(t *testing.T) {
	for _, c := range []struct {
		roles string // in the order of the list, which is not that of the ids
		want  []uint64
	}{
		{"ffw", []uint64{2, 3, 1}}, {"fffw", []uint64{2, 3, 4}}, {"ffff", []uint64{1, 2, 3}}, {"fffff", []uint64{1, 2, 3, 4, 5}}, {"ffffffw", []uint64{2, 3, 4, 5, 6}}, {"ff", []uint64{1, 2}},
	} {
		cfg := Config{}
		for i, r := range c.roles {
			spec := HostSpec{ID: uint64(len(c.roles) - i), Role: catalog.HostFull}
			if r == 'w' {
				spec.Role = catalog.HostWitness
			}
			cfg.Hosts = append(cfg.Hosts, spec)
		}
		var got []uint64
		for i, m := range cfg.catalogMembers() {
			require.EqualValues(t, i+1, m.ID)
			got = append(got, m.HostID)
		}
		require.Equal(t, c.want, got, c.roles)
	}
}
