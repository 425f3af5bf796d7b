//go:build linux && integration

package fault

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/test/internal/rig"
)

var serverLines = regexp.MustCompile(`(?m)^ +server .*\n`)

// startBalancer runs HAProxy in front of a fleet, and returns its address. The configuration is an example of the
// manual, with one server for each full host.
func startBalancer(f *rig.Fleet, example string, transport http.RoundTripper) string {
	t, addr := f.T, freeport.For(f.T)
	config, err := os.ReadFile(filepath.Join("../../docs/examples", example))
	require.NoError(t, err)
	config = serverLines.ReplaceAll(config, nil)
	for _, h := range f.Full() {
		config = fmt.Appendf(config, "    server host%d %s\n", h.ID, h.API)
	}
	path := filepath.Join(f.Dir, example)
	require.NoError(t, os.WriteFile(path, config, 0o600))

	cmd := exec.CommandContext(t.Context(), "haproxy", "-db", "-f", path)
	cmd.Env = append(os.Environ(), "TIERQ_BALANCER="+addr)
	cmd.Stderr, cmd.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // The test's context has killed it.
	rig.Eventually(t, rig.ReadyWithin, "the balancer serves", func() error {
		return post(transport, "http://"+addr+"/health", "")
	})
	return addr
}

// newHTTP2Transport returns a transport for haproxy.cfg, which takes only HTTP/2 without TLS.
func newHTTP2Transport() *http.Transport {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	return transport
}
