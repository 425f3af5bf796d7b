package main

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/queue/certs/certstest"
)

func TestDoctorKnowsTheHostsFiles(t *testing.T) { fleettest.Run(t, testDoctorKnowsTheHostsFiles) }

func testDoctorKnowsTheHostsFiles(t *testing.T) {
	const year = 365 * 24 * time.Hour
	dir, ca, configs := t.TempDir(), certstest.NewCA(t, "hosts"), map[uint64]*node.Config{}
	issue := func(host uint64, life time.Duration, name string) *node.TLSFiles {
		f := &node.TLSFiles{}
		f.Cert, f.Key, f.CA = ca.Files(filepath.Join(dir, fmt.Sprint(host)), life, name)
		return f
	}
	f := openTokenFleetAs(t, func(c *node.Config) {
		if c.TLS, configs[c.Host] = issue(c.Host, year, "127.0.0.1"), c; c.Host == 2 {
			c.Auth = &node.AuthConfig{OperatorTokenFile: c.Auth.OperatorTokenFile}
		}
	})
	f.await("config +warn +host 2 +auth: `required` is not true", "doctor")

	issue(3, 24*time.Hour, "127.0.0.1")
	f.await(`certificates +warn +host 3 +tls.cert: the certificate in .* expires at`, "doctor")
	out, _, _ := f.run("doctor --token-file", f.token("default", "admin"))
	require.NotContains(t, out, dir, "only an operator sees the hosts' files")

	// The witness runs, but the others refuse it.
	require.NoError(t, f.hosts.Nodes[2].Close())
	issue(3, year, "elsewhere")
	witness, err := node.Open(*configs[3], node.Listeners{}, zap.NewNop())
	require.NoError(t, err)
	f.hosts.Nodes[2] = witness
	f.await(`certificates +fail +host 1 +it cannot call host 3: .*refuses its certificate \(x509`, "doctor")
	out, _, _ = f.run("doctor --view causes")
	require.NotRegexp(t, "(?i)\\bstart (it|the host|the witness)", out)

	issue(3, year, "127.0.0.1")
	f.await(`(?s)^WARN +The configuration of host 2.* 1 warn, 0 fail`, "doctor --view causes")
}
